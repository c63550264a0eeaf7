/**
 * The outbox by logical decoding (OB-8): what arrives is what was committed, whatever happens to relay, slot or server.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as passMs } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import { logicalDecoding, postgres } from '../../../../src/api/drivers/postgres.ts'
import { outbox, queue } from '../../../../src/api/messaging.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { childProcess, eventually, isFull, ownPostgres } from '../../../drivers/postgres/fixture.ts'

const program = new URL('relay.live-child.mjs', import.meta.url)

async function shop(settings: Record<string, string> = {}, walBytesMax = 2 ** 30) {
  const { server, pool, ask } = await ownPostgres(settings)
  const seen = { events: '', streamed: 0, walBytes: 0 }
  const observer = {
    event(name: string, fields?: object) {
      if (name.startsWith('outbox')) seen.events += `${name} ${JSON.stringify(fields)} `
    },
    count(name: string, _labels: unknown, by = 1) {
      if (name === 'outboxStreamed') seen.streamed += by
    },
    measure(name: string, value: number) {
      if (name === 'outboxWalBytes') seen.walBytes = Math.max(seen.walBytes, value)
    },
  }
  const database = postgres(pool)
  const open = () => {
    const node = holdfast({ namespace: 'shop', otherwise: database, observe: [observer] })
    onTestFinished(() => node.stop({ drainMs: 0 }))
    return node
  }
  const [node, consumer] = [open(), open()]
  const orders = queue<number>(node, 'orders')
  const mail = outbox(node, 'mail', { from: logicalDecoding(pool, { walBytesMax }) })
  const received: Record<string, number[]> = {}
  const ids = new Set<string>()
  function receive(
    value: number,
    { id, key = '' }: { id: string; key?: string | undefined },
  ): void {
    // After a crash the queue itself may deliver an id again.
    if (!ids.has(id)) received[key] = [...(received[key] ?? []), value]
    ids.add(id)
  }
  queue<number>(consumer, 'orders').consume(receive, { concurrency: 16, ttlMs: 2_000 })
  await consumer.start()
  const send = (key: string, value: number, then = 'select') =>
    database.transaction(async (tx) => {
      await mail.send(tx, orders, value, { key })
      await tx.query(then)
    })
  const slots = () => ask('select active_pid from pg_replication_slots')
  const logged = (pattern: RegExp) => eventually(() => seen.events).toMatch(pattern)
  return { server, pool, ask, node, orders, mail, seen, received, send, slots, logged }
}

engineSuiteWith(describe, { controlled: true })(
  'postgres',
  'the outbox by logical decoding',
  () => {
    test('OB-2, OB-4, OB-8: relays, the stream and the server are killed under load', async () => {
      const { server, ask, node, seen, received, send, slots, logged } = await shop()
      const folder = mkdtempSync(join(tmpdir(), 'holdfast-decoding-'))
      onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
      await ask('create table sent (key text, value int check (value % 7 <> 0))')
      let isOver = false
      const writers = ['a', 'b', 'c', 'd', 'e', 'f'].map(async (key) => {
        for (let value = 1; !isOver && !node.signal.aborted; value++) {
          const late = `select pg_sleep(${value % 5 ? 0 : 0.03}); insert into sent values ('${key}', ${value})`
          await send(key, value, late).catch(() => {}) // the table says what was committed
          await passMs(30)
        }
      })
      // Each has leases of its own, so none waits for the one before it, and a paused one still thinks that it is the relay.
      async function relay(name: string) {
        const { child, said } = childProcess(program, server.url, join(folder, name))
        await said(/outboxStreamed/)
        return child
      }
      for (let round = 0; round < (isFull ? 20 : 2); round++) {
        const killed = await relay(`killed-${round}`)
        await passMs(round * 7)
        killed.kill('SIGKILL')
        await eventually(slots).toEqual([])
      }
      const paused = await relay('paused')
      paused.kill('SIGSTOP')
      if (isFull) await eventually(slots).toEqual([]) // the server drops it by itself after ten seconds
      await node.start()
      await logged(/Started/)
      paused.kill('SIGCONT')
      await logged(/Started.*Lost/) // it has taken the slot back
      paused.kill('SIGKILL')
      await server.kill()
      await server.restart()
      // In steps, so that only a stall fails, and not a slow machine.
      for (let step = 0; step < (isFull ? 100 : 1); step++)
        await eventually(() => seen.streamed).toBeGreaterThan(seen.streamed + 20)
      isOver = true
      await Promise.all(writers)

      const sent = await ask(
        'select key, array_agg(value order by value) as list from sent group by key',
      )
      await eventually(() => received).toEqual(
        Object.fromEntries(sent.map(({ key, list }) => [key, list])),
      )
      await node.stop()
      await eventually(slots).toEqual([])
    })

    test('OB-8: a slot that keeps too much is dropped, messages go on, and the server can shut down', async () => {
      const { server, pool, ask, node, seen, received, send, slots, logged } = await shop(
        {},
        2 ** 22,
      )
      await node.start()
      await logged(/Started/)
      const [slot] = await slots()
      const forgotten = await pool.connect()
      await forgotten.query('begin; create table forgotten ()')
      await ask(`select pg_logical_emit_message(true, 'ballast', repeat('x', 5000000))`)
      await logged(/walBytesMax is 4194304/)
      expect(seen.walBytes).toBeGreaterThan(2 ** 22)
      await eventually(slots).not.toContainEqual(slot)
      await send('a', 1)
      await eventually(() => received).toEqual({ a: [1] })
      forgotten.release(true)
      await logged(/walBytesMax.*Started/)
      await server.restart()
      expect(server.log()).toContain('database system is shut down')
    })

    test('OB-7: a commit that waits for its standby leaves when it is visible, and is not overtaken', async () => {
      const settings = { synchronous_standby_names: 'absent', synchronous_commit: 'local' }
      const { ask, node, received, send, logged } = await shop(settings)
      await node.start()
      await logged(/Started/)
      const waiting = send('a', 1, 'set local synchronous_commit = on')
      const stuck = `from pg_stat_activity where wait_event = 'SyncRep'`
      await eventually(() => ask(`select ${stuck}`)).toHaveLength(1)
      await passMs(200) // time to do it wrong
      expect(received).toEqual({})
      await ask(`select pg_cancel_backend(pid) ${stuck}`)
      await waiting
      await send('a', 2)
      await eventually(() => received.a).toContain(2)
      expect(received).toEqual({ a: [1, 2] })
    })

    test('OB-5, OB-8: the stream overtakes neither a blocked message nor the backlog behind it', async () => {
      const { pool, node, orders, mail, received, send, logged } = await shop()
      await node.start()
      await logged(/Started/)
      const working = orders.send
      orders.send = () => Promise.reject(new UnavailableError('the queue is out of reach'))
      await postgres(pool).transaction(async (tx) => {
        for (let value = 0; value < 600; value++) await mail.send(tx, orders, value)
      })
      await send('a', 1)
      await logged(/Blocked.*Blocked/)
      orders.send = working
      await eventually(() => received['']).toBeDefined()
      await send('a', 2)
      await eventually(() => received.a).toContain(2)
      expect(received.a).toEqual([1, 2])
      await eventually(() => received['']).toHaveLength(600)
    })

    test('a server that is not set up for it is refused by name', async () => {
      const { node } = await shop({
        wal_level: 'replica',
        synchronous_standby_names: '*',
        synchronous_commit: 'local',
      })
      await expect(node.start()).rejects.toThrow(/wal_level = logical; synchronous_standby_names/)
    })
  },
)
