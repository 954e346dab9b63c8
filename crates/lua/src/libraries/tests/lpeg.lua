-- `lpeg`. The expected values are those of LPeg.

local checks = ...
local equal, refused = checks.equal, checks.refused
local lpeg = require "lpeg"
local B, C, P, R, S, V = lpeg.B, lpeg.C, lpeg.P, lpeg.R, lpeg.S, lpeg.V
local Cb, Cc, Cg, Cp, Cs, Ct = lpeg.Cb, lpeg.Cc, lpeg.Cg, lpeg.Cp, lpeg.Cs, lpeg.Ct

local word, number = R("az", "AZ") ^ 1, R "09" ^ 1 / tonumber
local function add(left, right)
  return left + right
end
local function repeats(_, _, first, second)
  return first == second, "same"
end

for _, row in ipairs {
  { word * -1, "ab", { 3 } },
  { word * -1, "ab1", {} },
  { P "a" ^ -2 * #P "a" * B "aa", "aaaa", { 3 } },
  { (1 - S ",;") ^ 2 * Cp() * Cc(1, "x"), "abc,", { 4, 1, "x" } },
  { C(C(1) * C(2)), "abc", { "abc", "a", "bc" } },
  { C "a" * "x" + C "ab", "ab", { "ab" } },
  { Ct(Cg(word, "name") * ("," * number) ^ 0), "a,1,2", { { 1, 2, name = "a" } } },
  { Cs((P "a" / "A" + P "b" / { b = 2 } + P "c" / {} + 1) ^ 0), "abcd", { "A2cd" } },
  { C(word) * "=" * C(word) / "%2:%1:%0%%", "a=b", { "b:a:a=b%" } },
  { C(1) * C(1) / 2 * (C(1) / 0), "abc", { "b" } },
  { lpeg.Cf(number * ("+" * number) ^ 0, add), "1+2+3", { 6 } },
  { number * ("+" * number % add) ^ 0, "1+2+3", { 6 } },
  { Cg(word, "open") * " " * lpeg.Cmt(C(word) * Cb "open", repeats), "ab ab", { "same" } },
  { Cg(word, "open") * " " * lpeg.Cmt(C(word) * Cb "open", repeats), "ab ac", {} },
  { P { "list", list = Ct("(" * (V "list" + C(word)) ^ 0 * ")") }, "(a(b))", { { "a", { "b" } } } },
  { lpeg.utfR(0xe0, 0xff) * lpeg.locale().digit, "é1", { 4 } },
  -- A rule that ends with itself needs no stack.
  { P { Cp() * "x" + 1 * V(1) }, ("a"):rep(50000) .. "x", { 50001 } },
} do
  equal({ row[1]:match(row[2]) }, row[3])
end
equal(lpeg.match(C(1) * lpeg.Carg(1), "abc", -1, 7), "c")
equal({ lpeg.type(word), lpeg.type({}) }, { "pattern" })

refused("may be left recursive", pcall(P, { V(1) * "a" }))
refused("undefined in given grammar", pcall(P, { V "other" }))
refused("empty loop in rule", pcall(P, { V(2) ^ 0, P "a" ^ 0 }))
refused("used outside a grammar", pcall(lpeg.match, V "a", ""))
refused("may accept empty string", pcall(function() return (word ^ 0) ^ 1 end))
