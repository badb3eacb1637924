-- Moves the group from the id ARGV[2] to ARGV[3], and sets its count of read entries to ARGV[4].
-- If the group is elsewhere, another reader has taken over or the stream was replaced, and nothing changes.
local group = find_group()
if group and group['last-delivered-id'] == ARGV[2] then
  redis.call('XGROUP', 'SETID', key, name, ARGV[3], 'ENTRIESREAD', ARGV[4])
end
