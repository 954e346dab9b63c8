-- `resty.core.utils`.

return {
  str_replace_char = function(text, old, new)
    return (text:gsub(".", { [old] = new }))
  end,
}
