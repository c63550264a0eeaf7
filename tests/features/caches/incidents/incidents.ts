/**
 * Another program writes a followed table while the readers and their Redis are disturbed. Entries are fresh for a day, so a
 * lost removal shows as a value that stays stale.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { Redis } from 'ioredis'
import { expect, onTestFinished } from 'vitest'
import { cutter, redisServer } from '../../../../src/api/testing/engines.ts'
import { newStore, runSql } from '../../../golden/stores.mjs'

const ids = Array.from({ length: 20 }, (_, id) => id)
const outageMs = 3_000
/** A follower is replaced within 4 s, a crashed load within 10 s, and the rest allows for a loaded machine. */
const staleMsMax = 25_000
const writesPerRound = 6
const nowMs = () => Number(process.hrtime.bigint()) / 1e6

function startReader(settings, onSweep) {
  const program = new URL('reader.live-child.mjs', import.meta.url)
  const child = fork(program, [JSON.stringify({ ...settings, ids })], { execArgv: [] })
  const exited = once(child, 'exit').then(([code]) => expect.fail(`a reader exited with ${code}`))
  const reader = { child, started: Promise.race([once(child, 'message'), exited]), last: undefined }
  child.on('message', (sweep) => {
    reader.last = sweep
    onSweep(sweep)
  })
  onTestFinished(() => void child.kill('SIGKILL'))
  return reader
}

export async function runIncidents(engine: string, seed: number): Promise<void> {
  const [store, server] = await Promise.all([newStore(engine), redisServer()])
  const link = await cutter(server.url)
  const admin = new Redis(server.url)
  onTestFinished(async () => {
    admin.disconnect()
    await Promise.all([link.close(), server.stop(), store.stop()])
  })
  let state = seed
  function below(limit: number): number {
    state = (state * 48_271) % 2_147_483_647
    return state % limit
  }
  await runSql(
    store,
    `CREATE TABLE products (id INT PRIMARY KEY, revision INT); INSERT INTO products VALUES ${ids.map((id) => `(${id}, 0)`)}`,
  )

  const sweeps = []
  const settings = { engine, url: store.address.url, redisUrl: link.url, version: 1 }
  const start = () => startReader(settings, (sweep) => sweeps.push(sweep))
  const readers = [start(), start()]
  await Promise.all(readers.map(({ started }) => started))
  async function replace(index: number, signal: string) {
    readers[index].child.kill(signal)
    readers[index] = start()
    await readers[index].started
  }

  const committed = ids.map(() => 0)
  async function write(id: number, openSeconds = 0) {
    const wait = `SELECT ${engine === 'postgres' ? 'pg_sleep' : 'SLEEP'}(${openSeconds})`
    await runSql(
      store,
      `BEGIN; UPDATE products SET revision = revision + 1 WHERE id = ${id}; ${wait}; COMMIT`,
    )
    committed[id] += 1
  }
  /** The first write commits after the others. */
  async function writeRound() {
    const late = write(below(10), 1)
    for (let count = 1; count < writesPerRound; count += 1) await write(10 + below(3))
    await late
  }
  async function becomeFresh(message: string) {
    const sinceMs = nowMs()
    const seen = () => readers.map(({ last }) => last.beganMs > sinceMs && last.revisions)
    await expect.poll(seen, { timeout: staleMsMax, message }).toEqual([committed, committed])
  }

  const incidents = Object.entries({
    kill: async () => {
      for (const index of [0, 1]) await replace(index, 'SIGKILL')
    },
    deploy: () => {
      settings.version += 1
      return replace(below(2), 'SIGTERM')
    },
    full: () => admin.config('SET', 'maxmemory', '1'),
    frozen: () => link.hold(),
    flushed: () => admin.flushall(),
  })
  while (incidents.length > 0) {
    const [[name, begin]] = incidents.splice(below(incidents.length), 1)
    const before = [...committed]
    const beganMs = nowMs()
    await Promise.all([begin(), writeRound()])
    await becomeFresh(`during "${name}"`)
    await sleep(1_000)
    link.heal()
    await admin.config('SET', 'maxmemory', '0')
    await writeRound()
    // What the near tiers kept in an outage could hide a stale entry in Redis.
    if (name === 'frozen' || name === 'full') await sleep(2 * outageMs)
    await becomeFresh(`after "${name}"`)

    const own = sweeps.filter((sweep) => sweep.beganMs > beganMs)
    const wrong = own.filter(
      ({ revisions }) => !revisions.every((value, id) => value >= before[id]),
    )
    expect(wrong.slice(0, 3), `failed or outdated reads in "${name}"`).toEqual([])
    // Without protection, each key would be loaded about 25 times a second. A cache that is behind loads it twice.
    const loadsPerKey = 4 + (nowMs() - beganMs) / 500
    const loadsMax = readers.length * (ids.length * loadsPerKey + 4 * writesPerRound)
    expect(
      own.reduce((sum, { loads }) => sum + loads, 0),
      `loads in "${name}"`,
    ).toBeLessThan(loadsMax)
  }
}
