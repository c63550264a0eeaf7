/**
 * The processor time that Postgres spends on one call of the job functions, with inputs of 1 kB and without waiting for the disk.
 *
 *   node bench/growth/job-calls.mjs
 */
import { engines } from './engines.mjs'
import { check, nodeOn } from './measure.mjs'

const engine = await engines.Postgres()
await engine.query('alter system set fsync = off')
await engine.query('select pg_reload_conf()')
const node = nodeOn(engine)
const store = await node.port('jobs')
const input = JSON.stringify({ text: 'x'.repeat(1_000) })
const plain = { input, meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }
const move = { to: 'end', inMs: 3_600_000, status: 'completed', result: 'null' }

async function costs(nameCount, jobCount, rounds) {
  const names = Array.from({ length: nameCount }, (_, n) => `${nameCount}-${rounds}-${n}`)
  await Promise.all(names.map((name) => store.declare(name, 'job')))
  const ids = (round) => Array.from({ length: jobCount }, (_, n) => `${round}-${n}`)
  const take = { lease: 'l', ttlMs: 600_000, pins: false, limit: jobCount, after: '' }
  const exchange = (parts) =>
    store.batch.exchange(names.map((name) => ({ name, exchange: { writes: [], ...parts } })))
  const write = (round, change) =>
    exchange({ writes: ids(round).map((id) => ({ id, lease: 'l', ...change })) })
  const calls = {
    poll: () => exchange({ tends: true, take }),
    add: (round) =>
      store.batch.add(
        names.flatMap((name) => ids(round).map((id) => ({ name, job: { id, ...plain } }))),
      ),
    take: async () => check((await exchange({ take }))[0].taken.length === jobCount, 'jobs wait'),
    step: (round) => write(round, { seen: 0, entries: [{ value: '1' }] }),
    end: (round) => write(round, { move }),
  }
  const row = { names: nameCount, 'jobs of each': jobCount }
  for (const [label, call] of Object.entries(calls)) {
    const before = await engine.counters()
    for (let round = 0; round < rounds; round++) await call(round)
    const { serverMs } = await engine.counters()
    row[`${label} µs`] = Math.round((1_000 * (serverMs - before.serverMs)) / rounds)
  }
  return row
}

try {
  await costs(2, 2, 50)
  console.table([await costs(1, 1, 600), await costs(40, 3, 60)])
} finally {
  await node.stop()
  await engine.stop()
}
