-- `kong.tools.cjson`: JSON in which an empty array stays an array.

local cjson = require("cjson.safe").new()

cjson.decode_array_with_array_mt(true)

return { encode = cjson.encode, decode_with_array_mt = cjson.decode, array_mt = cjson.array_mt }
