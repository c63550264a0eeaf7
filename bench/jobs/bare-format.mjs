/**
 * A bound for jobs on Redis: the commands that Holdfast's stored format needs, batched across names, and nothing else. Rows are
 * constants, nothing is checked, and leases never expire. Delays and retries are timers in the process. It is no queue.
 */
import { randomUUID } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { Redis } from 'ioredis'

const prelude = `
local call, now, row = redis.call, ARGV[2], '${'x'.repeat(150)}'
local function move(base, ids, from, to)
  if #ids == 0 then return end
  local scored = {}
  for at, id in ipairs(ids) do scored[2 * at - 1] = now scored[2 * at] = id end
  for _, set in ipairs(from) do call('ZREM', base .. set, unpack(ids)) end
  for _, set in ipairs(to) do call('ZADD', base .. set, unpack(scored)) end
end
local waiting, running, ended = { 'ready', 'due:waiting', 'at:waiting' }, { 'due:running', 'at:running' }, { 'due:ended', 'at:ended' }
local requests, argument = cjson.decode(ARGV[1]), 2`

const add = `${prelude}
for _, request in ipairs(requests) do
  local base, ids = request[1], request[2]
  call('HINCRBY', base, 'seq', '1')
  for _, id in ipairs(ids) do
    argument = argument + 1
    call('HSET', base .. id, 'r', row, 'input', ARGV[argument], 'meta', '{}')
  end
  move(base, ids, {}, waiting)
  if call('ZADD', base .. 'groups', '0', '') == 1 then call('PUBLISH', base, '') end
end`

const exchange = `${prelude}
local taken = {}
for _, request in ipairs(requests) do
  local base, done, limit, expired = unpack(request)
  for _, id in ipairs(done) do
    argument = argument + 1
    call('HGET', base .. id, 'r')
    call('HSET', base .. id, 'r', row, 'result', ARGV[argument])
  end
  move(base, done, running, ended)
  for _, id in ipairs(expired) do call('DEL', base .. id) end
  move(base, expired, ended, {})
  local ids = call('ZRANGE', base .. 'ready', 0, limit - 1)
  for _, id in ipairs(ids) do
    taken[#taken + 1] = call('HMGET', base .. id, 'r', 'input')[2]
    call('HSET', base .. id, 'r', row)
  end
  move(base, ids, waiting, running)
  if #ids < limit then call('ZREM', base .. 'groups', '') end
  if #ids ~= #done then call('HINCRBY', base .. 'busy', '', '1') end
end
return '[' .. table.concat(taken, ',') .. ']'`

const baseOf = (name) => `{holdfast:bare:bench:${name}}:`

/** @param retainedMax completed jobs that this process keeps of each name. */
export function bareFormat(url, retainedMax = Number.POSITIVE_INFINITY) {
  const script = (lua) => ({ numberOfKeys: 0, lua })
  const redis = new Redis(url, { scripts: { add: script(add), exchange: script(exchange) } })
  let batch

  function flush() {
    const byName = [...Map.groupBy(batch.jobs, ({ base }) => base)]
    batch = undefined
    const requests = byName.map(([base, jobs]) => [base, jobs.map(({ id }) => id)])
    const inputs = byName.flatMap(([, jobs]) => jobs.map((job) => JSON.stringify(job)))
    return redis.add(JSON.stringify(requests), Date.now(), inputs)
  }

  return {
    send(name, input) {
      batch ??= { jobs: [], sent: nextTurn().then(flush) }
      batch.jobs.push({ base: baseOf(name), id: randomUUID(), input })
      return batch.sent
    },
    consume: (names, handler) => consume(redis, names, handler, retainedMax),
  }
}

async function consume(redis, names, handler, retainedMax) {
  const workers = new Map(
    names.map(({ name, concurrency }) => {
      const base = baseOf(name)
      return [base, { base, free: concurrency, done: [], results: [], retained: [] }]
    }),
  )
  const awake = new Set()
  let isBusy = false

  function requestOf({ base, done, free, retained }) {
    retained.push(...done)
    const expired = retained.length > retainedMax + 50 ? retained.splice(0, 50) : []
    return [base, done.splice(0), free, expired]
  }

  async function run({ base, id, input }) {
    const worker = workers.get(base)
    worker.free -= 1
    worker.results.push(JSON.stringify((await handler(input)) ?? null))
    worker.done.push(id)
    worker.free += 1
    void wake(worker)
  }

  async function wake(worker) {
    awake.add(worker)
    if (isBusy) return
    isBusy = true
    while (awake.size > 0) {
      await nextTurn()
      const due = [...awake].filter(({ free }) => free > 0)
      awake.clear()
      if (due.length === 0) break
      const results = due.flatMap((one) => one.results.splice(0))
      const taken = await redis.exchange(JSON.stringify(due.map(requestOf)), Date.now(), results)
      for (const job of JSON.parse(taken)) void run(job)
    }
    isBusy = false
  }

  const listener = redis.duplicate().on('message', (base) => wake(workers.get(base)))
  await listener.subscribe(...workers.keys())
  for (const worker of workers.values()) void wake(worker)
  return () => listener.quit()
}
