-- Returns the entries after the group's id without moving the group: at most ARGV[2] entries, and no more once they reach
-- ARGV[3] bytes. `Page` in reader.rs describes the reply.
local limit, max_bytes = tonumber(ARGV[2]), tonumber(ARGV[3])

local group = find_group()
local is_new = not group
if is_new then
  redis.call('XGROUP', 'CREATE', key, name, '0', 'MKSTREAM')
  group = find_group()
end
if group.pending > 0 then
  return redis.error_reply('ERR another consumer has pending entries in the group; acknowledge them, or use another group')
end
local stream = map(redis.call('XINFO', 'STREAM', key))
local added = stream['entries-added']
if not added then return redis.error_reply('ERR receiving needs Redis 7.0 or later') end

local from = group['last-delivered-id']
local entries, bytes, to, step, is_at_end = {}, 0, from, 1, false
while true do
  local chunk = {}
  if to ~= stream['last-generated-id'] then chunk = redis.call('XRANGE', key, '(' .. to, '+', 'COUNT', step) end
  is_at_end = #chunk == 0
  if is_at_end or #entries >= limit or bytes >= max_bytes then break end
  for _, entry in ipairs(chunk) do
    if #entries >= limit or bytes >= max_bytes then break end
    for _, part in ipairs(entry[2]) do bytes = bytes + #part end
    entries[#entries + 1], to = entry, entry[1]
  end
  -- Large entries are loaded one at a time, to spare the server's memory.
  step = bytes / #entries > 65536 and 1 or 32
end

-- The number of entries up to `to`, including deleted ones, is known at both ends of the stream. If it is higher than the
-- group's own count, then entries were deleted unread.
local counted = group['entries-read'] and group['entries-read'] + #entries
local passed = counted
if is_at_end then
  passed = added
elseif #redis.call('XRANGE', key, '-', from, 'COUNT', 1) == 0 then
  passed = added - stream.length + #entries
end
local lost = counted and math.max(passed - counted, 0) or 0
local lag = passed and math.max(added - passed, is_at_end and 0 or 1)
if passed and not counted then
  redis.call('XGROUP', 'SETID', key, name, from, 'ENTRIESREAD', passed - #entries)
end
return { from, to, passed or -1, lost, lag or false, is_new and 1 or 0, bytes, entries }
