/** Failover and switchover of real Postgres servers under load. `--all` kills the primary 20 times, otherwise twice. */
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, it, onTestFinished } from 'vitest'
import { readWriteSplit, replication } from '../../../../src/api/data.ts'
import { cutter, engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { isHoldfastError, outcomeOf } from '../../../../src/index.ts'
import { databaseAt, eventually, fixture, insert, names } from './fixture.ts'

const isFull = process.env.HOLDFAST_TEST_ENGINES === 'all'

/** Two nodes store orders. The log of each server reaches its standbys through a proxy. */
async function underLoad(confirmedBy: number, ttlMs: number) {
  const group = await fixture()
  const links = new Map(
    await Promise.all(
      names.map(async (name: string) => [name, await cutter(group.server(name).url)] as const),
    ),
  )
  const addresses = Object.fromEntries(
    [...links].map(([name, { port }]) => [name, `127.0.0.1:${port}`]),
  )
  const toRewind = new Set<string>()
  function open() {
    const node = group.node()
    node.on('serverDiverged', ({ server }) => toRewind.add(server))
    return replication(node, 'orders', {
      servers: group.databases(),
      confirmedBy,
      ttlMs,
      addresses,
    })
  }
  const [one, other] = [open(), open()]
  const acknowledged: number[] = []
  const failures = new Map<number, unknown>()
  let [orders, isOver] = [0, false]
  const customers = [one, one, other, other].map(async (database) => {
    while (!isOver) {
      const id = ++orders
      await database.transaction(insert(id)).then(
        () => acknowledged.push(id),
        (error) => failures.set(id, error),
      )
      await sleep(2)
    }
  })
  onTestFinished(async () => {
    isOver = true
    await Promise.all([...links.values()].map((link) => link.close()))
  })

  async function moreOrders(): Promise<void> {
    const before = acknowledged.length
    await eventually(() => acknowledged.length).toBeGreaterThan(before + 30)
  }
  /** Is the operator until both standbys confirm. @returns the primary, and its processes that send the log. */
  async function whole() {
    const sql = `SELECT pid FROM pg_stat_replication WHERE application_name LIKE 'holdfast_confirming%' ORDER BY application_name`
    for (;;) {
      await moreOrders()
      const { primary } = one.current()
      for (const name of toRewind) {
        if (name === primary) continue
        await group.rewind(name, primary)
        toRewind.delete(name)
      }
      const senders = await group.sql(primary, sql).catch(() => [])
      if (senders.length === 2 && primary !== '') return { primary, senders }
    }
  }
  async function verdict() {
    isOver = true
    await Promise.all(customers)
    const stored = new Set<unknown>()
    await eventually(async () => {
      for (const { id } of (await one.transaction((tx) => tx.query('TABLE orders'))).rows)
        stored.add(id)
    }).toBeUndefined()
    return {
      lost: acknowledged.filter((id) => !stored.has(id)),
      phantoms: [...failures].filter(
        ([id, error]) => outcomeOf(error) !== 'unknown' && stored.has(id),
      ),
      untyped: [...failures.values()].filter((error) => !isHoldfastError(error)),
    }
  }
  return { ...group, one, links, toRewind, acknowledged, failures, moreOrders, whole, verdict }
}

const clean = { lost: [], phantoms: [], untyped: [] }

engineSuiteWith(describe, { controlled: true })('postgres', 'replication under load', () => {
  it('RW-4: SIGKILL of the primary loses no acknowledged order with confirmedBy: 1', async () => {
    const run = await underLoad(1, 2_000)
    const gapsMs: number[] = []
    for (let round = 0; round < (isFull ? 20 : 2); round++) {
      const { primary, senders } = await run.whole()
      // At the kill one standby is behind, or both are, or neither.
      if (round % 3 === 0) process.kill(Number(senders[round % 2]), 'SIGSTOP')
      if (round % 3 === 1) run.links.get(primary)?.hold()
      await sleep(100)
      await run.server(primary).kill()
      const killedMs = performance.now()
      run.links.get(primary)?.reset()
      run.links.get(primary)?.heal()
      await eventually(() => run.one.current().primary).not.toBe(primary)
      await run.moreOrders()
      gapsMs.push(Math.round(performance.now() - killedMs))
      await run.server(primary).restart()
      await eventually(() => run.toRewind.has(primary)).toBe(true)
      await expect(run.sql(primary, 'INSERT INTO orders VALUES (0)')).rejects.toThrow('read-only')
    }
    expect(await run.verdict()).toEqual(clean)
    const unknown = [...run.failures.values()].filter((error) => outcomeOf(error) === 'unknown')
    if (isFull)
      process.stdout.write(
        `${run.acknowledged.length} acknowledged, ${unknown.length} unknown; ms without orders: ${gapsMs.toSorted((x, y) => x - y)}\n`,
      )
  }, 900_000)

  it('the negative control: with confirmedBy: 0 the same checker finds lost orders', async () => {
    const run = await underLoad(0, 2_000)
    const { primary } = await run.whole()
    run.links.get(primary)?.hold()
    await run.moreOrders()
    await run.server(primary).kill()
    await eventually(() => run.one.current().primary).not.toBe(primary)
    expect((await run.verdict()).lost.length).toBeGreaterThan(0)
  })

  it('switchTo loses nothing even with confirmedBy: 0, and a read-write split follows it', async () => {
    const run = await underLoad(0, 60_000)
    const split = readWriteSplit(run.node(), 'orders', {
      primary: run.one,
      replicas: Object.values(run.databases()),
    })
    await run.whole()
    await split.read((tx) => tx.query('SELECT 1'))
    run.links.get('a')?.delay(20)
    await run.one.switchTo('c')
    expect(run.one.current()).toEqual({ primary: 'c' })
    await run.moreOrders()
    const { position: atLeast } = await split.write(insert(0))
    const sql = 'SELECT inet_server_port() AS port FROM orders WHERE id = 0'
    expect((await split.read((tx) => tx.query(sql), { atLeast })).rows).toHaveLength(1)
    await eventually(async () => (await split.read((tx) => tx.query(sql))).rows).toEqual([
      { port: run.server('b').port },
    ])
    expect(await run.verdict()).toEqual(clean)
  })

  it.runIf(isFull)('a paused primary is replaced, and fenced when it wakes', async () => {
    const run = await underLoad(1, 2_000)
    const { primary } = await run.whole()
    await run.server(primary).pause()
    await eventually(() => run.one.current().primary).not.toBe(primary)
    await run.moreOrders()
    run.server(primary).resume()
    await run.whole()
    expect(await run.verdict()).toEqual(clean)
  })

  it.runIf(isFull)('one node that cannot reach the primary does not depose it', async () => {
    const run = await underLoad(1, 60_000)
    await run.whole()
    const servers = { ...run.databases(), a: databaseAt('postgres://127.0.0.1:1') }
    const stray = replication(run.node(), 'orders', { servers, confirmedBy: 1, ttlMs: 1_000 })
    await expect(stray.transaction(insert(0))).rejects.toMatchObject({ code: 'unavailable' })
    expect(await run.sql('b', 'SHOW holdfast.term')).toEqual(
      await run.sql('a', 'SHOW holdfast.term'),
    )
  })
})
