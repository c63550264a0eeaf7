/**
 * Fast paths for a plain job: one that uses no option, and completes at its first attempt. They match and build its row as text,
 * because decoding and encoding it costs more than the commands do. They store exactly what the general code stores, and leave any
 * other row to it. `prelude.ts` describes the row and the keys.
 */
import type { JobWrite } from '../../../core/ports/jobs/job-exchange.ts'
import type { NewJob } from '../../../core/ports/jobs/job-store.ts'

export const isPlainJob = (job: NewJob): boolean =>
  job.group === '' &&
  job.priority === 0 &&
  job.delayMs === 0 &&
  !job.hasParent &&
  (job.dueAtMs ?? job.debounce ?? job.unique ?? job.entry ?? job.tags) === undefined

export const isPlainCompletion = (write: JobWrite): boolean =>
  write.move?.to === 'end' &&
  write.move.status === 'completed' &&
  write.lease !== undefined &&
  write.receipt !== undefined &&
  (write.from ?? write.seen ?? write.clears ?? write.entries ?? write.output) === undefined &&
  (write.tags ?? write.progress ?? write.attempt ?? write.status) === undefined

/** The fields from `pinned` onwards, which a plain job does not use. */
const unusedFields = 'false,false,"","","",""'

/**
 * A Lua pattern that captures both fields together, and the group alone. It matches only groups without JSON escapes. Groups
 * and priorities need no extra work in a take or a completion.
 */
const groupAndPriority = '("([^"\\\\]*)",%d+)'

/** Adds all jobs, or none if one of the ids exists. Their inputs and metadata alternate in ARGV from index `first`. */
export const addPlain: string = `
local waitingRow = '["waiting","waiting","",0,0,"",0,"' .. nowText .. '","","' .. nowText .. '","' .. nowText .. '","'
local function addPlain(nameKey, channel, ids, first)
  local count, keys, scored = #ids, {}, { false, false }
  for at = 1, count do keys[at] = base .. 'job:' .. ids[at] end
  if call('EXISTS', unpack(keys)) > 0 then return false end
  local seq = call('HINCRBY', nameKey, 'seq', integerText(count)) - count
  for at = 1, count do
    local order, input = orderOf(0, seq + at), first + 2 * at - 2
    call('HSET', keys[at], 'r', waitingRow .. order .. '",${unusedFields}]', 'input', ARGV[input], 'meta', ARGV[input + 1])
    scored[2 * at - 1] = order
    scored[2 * at] = ids[at]
  end
  call('ZADD', base .. 'ready:', unpack(scored))
  for at = 1, 2 * count, 2 do scored[at] = nowText end
  call('ZADD', base .. 'due:waiting', unpack(scored))
  call('ZADD', base .. 'at:waiting', unpack(scored))
  if call('ZADD', base .. 'groups', '0', '') > 0 then notify(channel, 'ready') end
  return true
end
`

/** Returns the new row and the time when the job became ready, or nothing if the job is not plain. */
export const leasePlain: string = `
local function leasePlain(id, row, leaseJson, due)
  local place, group, created, readyAt, rest = row:match('^%["waiting","waiting",${groupAndPriority},0,"",0,"(%d+)","","%d+","(%d+)"(,"%d+",${unusedFields}%])$')
  if not created then return end
  put('ready:' .. group, id, false) put('due:waiting', id, false) put('at:waiting', id, false)
  put('due:running', id, due) put('at:running', id, nowText)
  markGroup(group, 'shrunk')
  busy[group] = (busy[group] or 0) + 1
  return '["running","running",' .. place .. ',1,' .. leaseJson .. ',0,"' .. created .. '","' .. nowText .. '","' .. nowText .. '","' .. due .. '"' .. rest, readyAt
end
`

/** Returns false if the job is not plain, or not under this lease. */
export const completePlain: string = `
local function completePlain(key, row, id, lease, receipt, retainMs, result)
  local place, group, holder, times, order = row:match('^%["running","running",${groupAndPriority},1,"([^"\\\\]+)",0,("%d+","%d+"),"%d+","%d+",("%d+"),${unusedFields}%]$')
  if holder ~= lease then return false end
  local due = integerText(now + retainMs)
  call('HSET', key, 'r', '["ended","completed",' .. place .. ',1,"",0,' .. times .. ',"' .. nowText .. '","' .. due .. '",' .. order .. ',false,false,' ..
    encode(receipt) .. ',"' .. integerText(retainMs) .. '","",""]', 'result', result)
  put('due:running', id, false) put('at:running', id, false)
  put('due:ended', id, due) put('at:completed', id, nowText)
  busy[group] = (busy[group] or 0) - 1
  return true
end
`
