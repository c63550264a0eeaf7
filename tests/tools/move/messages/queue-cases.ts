/** Queues in every state, and what they do on the target. */
import { expect, test } from 'vitest'
import type { Delivery, QueueStore, Settlement } from '../../../../src/core/ports/queue-store.ts'
import { move, pagesOf, range, type Server, sideOf, until } from './sides.ts'

const name = `or{d}ers:'"\\*🙂`
const dayMs = 86_400_000
const odd = { headers: { 'x-a': `'"\\ä🙂`, 1: '' }, body: `"'\\\n€🙂 ` }

/** Takes messages one at a time, until `count` are settled. */
async function drain(store: QueueStore, count: number, how: Settlement = { outcome: 'done' }) {
  const got: Delivery[] = []
  const settled: Promise<unknown>[] = []
  const messageSource = store.receive(
    name,
    { inFlightMax: 1, ttlMs: 60_000 },
    {
      delivered(delivery) {
        if (got.push(delivery) === count) settled.push(messageSource.stop())
        settled.push(messageSource.settle(delivery.receipt, how))
      },
      lost() {},
    },
  )
  await until(() => got.length === count)
  await Promise.all(settled)
  return got
}

/** @returns gives back the message that is in flight. */
async function fill(store: QueueStore): Promise<() => Promise<unknown>> {
  const publish = (id: string, more = {}) => store.publish(name, { id, body: id, ...more })
  await store.declare(name, { lengthMax: 5_000, retainMs: dayMs })
  await store.declare('empty', { lengthMax: 7 })
  // Published first, and dies last.
  await publish('dead-late', odd)
  await publish('dead-early', { urgent: true })
  await drain(store, 2, { outcome: 'dead', reason: 'a: 🙂' })
  for (const id of ['parked-1', 'parked-2']) await publish(id, { key: 'p' })
  await drain(store, 1, { outcome: 'dead', reason: 'parks', parksKey: true })
  for (const id of ['retried', 'behind-retried']) await publish(id, { key: 'r' })
  await drain(store, 1, { outcome: 'retry', delayMs: dayMs })

  for (const id of ['held', 'behind-held-1', 'behind-held-2']) await publish(id, { key: 'K ' })
  const held: Delivery[] = []
  const receiver = { delivered: (one: Delivery) => void held.push(one), lost() {} }
  const messageSource = store.receive(name, { inFlightMax: 1, ttlMs: 60_000 }, receiver)
  await until(() => held.length === 1)

  await publish('z', { once: 'remembered', ...odd })
  await publish('a', { once: 'while-waiting', headers: {} })
  await publish('urgent', { urgent: true })
  await publish('twice', { body: 'older' })
  await publish('twice', { body: 'newer', delayMs: dayMs })
  await publish('due', { delayMs: 1 })
  await publish('cancelled', { once: 'remembered' })
  expect(await store.cancel(name, 'cancelled')).toBe(true)
  await store.admin.pause(name, true)
  return () =>
    Promise.all([messageSource.stop(), messageSource.settle(held[0].receipt, { outcome: 'done' })])
}

const lettersOf = async (store: QueueStore) =>
  (await store.inspection.deadLetters(name, { limit: 100 })).map(({ position: _, ...letter }) => {
    return { ...letter, diedAtMs: Math.floor(letter.diedAtMs) }
  })

export function queueCases(from: Server, to: Server): void {
  test('messages in every state go on as they would have', async () => {
    const [source, target, neighbour] = [await sideOf(from), await sideOf(to), await sideOf(to)]
    const old = await source.node.port('queues')
    const release = await fill(old)
    const letters = await lettersOf(old)
    const [{ publishedAtMs }] = await old.admin.find(name, 'z')
    const busy = await neighbour.node.port('queues')
    let sent = 0
    await move(source, target, () => busy.publish(name, { id: `other-${sent++}`, body: '' }))
    await release()
    expect(await busy.stats(name)).toMatchObject({ ready: sent, dead: 0 })

    const store = await target.node.port('queues')
    const publish = (id: string, more = {}) => store.publish(name, { id, body: id, ...more })
    expect(await store.admin.names()).toEqual(['empty', name])
    expect(await store.declare(name, {})).toEqual({ lengthMax: 5_000, retainMs: dayMs })
    expect(await store.admin.isPaused(name)).toBe(true)
    expect(await store.admin.isPaused('empty')).toBe(false)
    const stats = { ready: 6, delayed: 2, blocked: 3, inFlight: 0, dead: 4 }
    expect(await store.stats(name)).toMatchObject(stats)
    expect(await lettersOf(store)).toEqual(letters)
    const [{ dueAtMs }] = await store.admin.find(name, 'retried')
    expect(dueAtMs).toBeCloseTo((await old.admin.find(name, 'retried'))[0].dueAtMs, -1)

    expect(await publish('z', { once: 'remembered' })).toBe('duplicate')
    expect(await publish('a', { once: 'while-waiting' })).toBe('duplicate')
    expect(await store.cancelledAgoMs(name, 'cancelled')).toBeLessThan(60_000)
    expect(await publish('cancelled', { once: 'remembered' })).toBe('stored')
    expect(await store.cancel(name, 'twice')).toBe(true)
    expect(await store.admin.find(name, 'twice')).toMatchObject([{ message: { body: 'newer' } }])
    await publish('behind-held-3', { key: 'K ' })
    await publish('parked-3', { key: 'p' })
    expect((await lettersOf(store)).map(({ message, reason }) => [message.id, reason])).toEqual([
      ...['dead-early', 'dead-late'].map((id) => [id, 'a: 🙂']),
      ...['parked-1', 'parked-2', 'parked-3'].map((id) => [id, 'parks']),
    ])

    await store.admin.pause(name, false)
    const got = await drain(store, 9)
    const among = (pattern: RegExp) =>
      got.filter(({ message }) => pattern.test(message.id)).map(({ message }) => message.id)
    expect(among(/^(urgent|held|z|a|cancelled)$/).join()).toBe('urgent,held,z,a,cancelled')
    expect(among(/held/).join()).toBe('held,behind-held-1,behind-held-2,behind-held-3')
    expect(got[1].attempt).toBe(2)
    const z = got.find(({ message }) => message.id === 'z')
    expect(z).toMatchObject({ message: odd, attempt: 1, publishedAtMs })

    expect(await store.inspection.redrive(name, ['parked-2'])).toBe(3)
    expect(await store.cancel(name, 'retried')).toBe(true)
    const rest = (await drain(store, 4)).map(({ message }) => message.id)
    expect(rest.filter((id) => id !== 'behind-retried').join()).toBe('parked-1,parked-2,parked-3')
    expect(await store.stats(name)).toMatchObject({ ready: 0, blocked: 0, delayed: 1, dead: 2 })
  })

  test('pages are limited in count and in size', async () => {
    const [source, target] = [await sideOf(from), await sideOf(to)]
    const [queues, logs] = [await source.node.port('queues'), await source.node.port('logs')]
    await logs.declare(name, { partitions: 1 })
    const bodyOf = (at: number) => (at < 24 ? 'x'.repeat(262_144) : '')
    const all = range(1_050).map((at) => ({ id: `m${at}`, body: bodyOf(at) }))
    await Promise.all(all.map((one) => queues.publish(name, { ...one, once: 'remembered' })))
    await Promise.all(all.map((one) => logs.append(name, one)))
    expect(await move(source, target)).toHaveLength(3 * all.length + 3)
    const ids: string[] = []
    for await (const { items } of pagesOf(target)) {
      expect(items.length).toBeLessThanOrEqual(1_001)
      expect(JSON.stringify(items).length).toBeLessThan(5_500_000)
      for (const { sequence, id } of items) if (sequence) ids.push(id)
    }
    expect(ids).toEqual([...all, ...all].map(({ id }) => id))
  })
}
