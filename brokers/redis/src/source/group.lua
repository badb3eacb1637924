-- The beginning of both scripts. KEYS[1] is the stream, and ARGV[1] the name of the group.
local key, name = KEYS[1], ARGV[1]

local function map(list)
  local fields = {}
  for i = 1, #list, 2 do fields[list[i]] = list[i + 1] end
  return fields
end

local function find_group()
  if redis.call('EXISTS', key) == 0 then return nil end
  for _, list in ipairs(redis.call('XINFO', 'GROUPS', key)) do
    local group = map(list)
    if group.name == name then return group end
  end
end
