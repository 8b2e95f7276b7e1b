-- Requests with bodies that do not compress, for wrk. Arguments: the method, the size of a body, and a seed. A `*` in
-- the URL becomes a random key.
local pool, size, method

function init(arguments)
  method, size = arguments[1], tonumber(arguments[2])
  math.randomseed(tonumber(arguments[3]))
  local bytes = {}
  for index = 1, 1000000 do
    bytes[index] = string.char(math.random(0, 255))
  end
  pool = table.concat(bytes)
end

function request()
  local start = math.random(1, #pool - size)
  local path = wrk.path:gsub("%*", string.format("%06x%06x", math.random(0, 0xffffff), math.random(0, 0xffffff)))
  return wrk.format(method, path, nil, pool:sub(start, start + size - 1))
end
