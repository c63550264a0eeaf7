/** A former primary becomes a standby again, on real Postgres servers. */
import { describe, expect, it, onTestFinished } from 'vitest'
import { replication } from '../../../../src/api/data.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { signalAll } from '../../../../src/testing/engines/process-tree.ts'
import { eventually, fixture, insert, names } from './fixture.ts'
import { postgresProcesses } from './postmaster.ts'

async function open(rejoinOf) {
  const events = []
  const group = await fixture([{ event: (name, fields) => events.push({ ...fields, name }) }])
  const folders = await Promise.all(names.map((name) => group.sql(name, 'SHOW data_directory')))
  const kill = (name) => signalAll(postgresProcesses(folders[names.indexOf(name)][0]), 'SIGKILL')
  onTestFinished(() => names.forEach(kill))
  const options = { servers: group.databases(), confirmedBy: 1, ttlMs: 4_000 }
  const orders = replication(group.node(), 'orders', { ...options, rejoin: rejoinOf(group) })
  const confirming = `SELECT count(*) FROM pg_stat_replication WHERE application_name LIKE 'holdfast_confirming%'`
  const whole = () =>
    eventually(() => group.sql(orders.current().primary, confirming)).toEqual(['2'])
  await orders.transaction(insert(1))
  await whole()
  return { group, orders, whole, events }
}

engineSuiteWith(describe, { controlled: true })('postgres', 'rejoin', () => {
  it('a crashed primary loses what it alone has, and later leads again', async () => {
    const { group, orders, whole } = await open(() => 'pg_rewind')
    await group.server('a').kill()
    await eventually(() => orders.current().primary).toMatch(/b|c/)
    await orders.transaction(insert(2))
    await group.server('a').restart()
    await whole()
    for (const [id, name] of [
      [3, 'a'],
      [4, 'b'],
      [5, 'c'],
    ]) {
      await orders.switchTo(name)
      await orders.transaction(insert(id))
      await whole()
    }
    for (const name of names) {
      await eventually(() => group.sql(name, 'SELECT sum(id) FROM orders')).toEqual(['15'])
    }
  })

  it('a rewind that cannot work leaves the server running, and says why', async () => {
    const { group, orders, events } = await open(() => 'pg_rewind')
    await group.sql('a', 'ALTER SYSTEM SET wal_log_hints = off')
    await group.server('a').restart()
    await eventually(() => orders.transaction(insert(2)).then(() => true)).toBe(true)
    await eventually(() => orders.switchTo('b').then(() => true)).toBe(true)
    await eventually(() => events.find(({ name }) => name === 'serverRejoinFailed')?.error).toMatch(
      /wal_log_hints/,
    )
    expect(await group.sql('a', 'SHOW default_transaction_read_only')).toEqual(['on'])
  })

  it('a function can do the rewind', async () => {
    const { orders, whole } = await open(
      (group) =>
        ({ server, primary }) =>
          group.rewind(server, primary),
    )
    await orders.switchTo('b')
    await whole()
  })
})
