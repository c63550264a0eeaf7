/** Sessions, stores, idempotency keys and counters on an engine of their own, and their way there and back. */
import { reencrypt } from 'holdfast'
import { counter, sequence } from 'holdfast/coordination'
import { sessions, store } from 'holdfast/data'
import { idempotency } from 'holdfast/transactions'
import { test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { unlockSource } from '../../../src/tools/move/unlock.ts'
import { addressIn, type Kind, move, type TestStore, transferOf, withNode } from './stores.ts'

const ports = ['sessions', 'stores', 'idempotency', 'counters'] as const
const [older, newer] = ['a', 'b'].map((letter) => letter.repeat(32))

const logins = (node) => sessions(node, 'logins', { idleMs: 600_000, owner: (data) => data.user })
const codes = (node) => store(node, 'codes', { ttlMs: 600_000 })
const charge = (node, receipt) =>
  idempotency(node, 'charge', { ttlMs: 10_000 }).run('order-7', {}, () => receipt)
const sell = (node, id) => counter(node, 'sold').add('soap', 1, { id })
const uses = {
  sessions: (node) => logins(node).list('ann'),
  stores: (node) => codes(node).get('ann'),
  idempotency: (node) => charge(node, 'again'),
  counters: (node) => sell(node, 'order-7'),
}

async function fill(node) {
  await logins(node).create({ user: 'ann' })
  await codes(node).set('ann', '1234')
  await charge(node, 'first')
  await sell(node, 'order-7')
  await sequence(node, 'orders').next()
}

const read = async (node) => ({
  logins: (await uses.sessions(node)).length,
  code: await uses.stores(node),
  receipt: (await uses.idempotency(node)).response,
  sold: await uses.counters(node),
})
const filled = { logins: 1, code: '1234', receipt: 'first', sold: 1n }

async function allOn(engine: TestStore) {
  const { driver } = await addressIn(engine)
  return Object.fromEntries(ports.map((port) => [port, driver]))
}

async function spacesIn(engine: TestStore): Promise<readonly string[]> {
  const transfer = await transferOf(engine)
  return transfer.collections.records.names().finally(transfer.close)
}

async function expectRefusals(expect, node, remedy: (port: string) => string) {
  for (const port of ports) {
    await expect(uses[port](node)).rejects.toMatchObject({
      code: 'configuration',
      message: expect.stringContaining(remedy(port)),
    })
  }
}

export function recordPortCases(newStore: (kind: Kind) => Promise<TestStore>, sql: Kind): void {
  test('hot data stays on its engine, which a node cannot forget', async ({ expect }) => {
    const [main, fast, next] = [await newStore(sql), await newStore('redis'), await newStore(sql)]
    await withNode(main, fill, await allOn(fast))
    expect((await spacesIn(main)).filter((space) => !space.startsWith('placement:'))).toEqual([
      'sequence',
    ])
    await withNode(main, (node) => expectRefusals(expect, node, (port) => `--ports ${port}`))

    await move(main, next)
    expect(await withNode(next, read, await allOn(fast))).toEqual(filled)
    await unlockSource({
      runtime: nodeRuntime(),
      namespace: 'shop',
      from: await addressIn(next),
      ports: ['stores'],
    })
    expect(await withNode(next, uses.stores)).toBeUndefined()
  })

  test('hot data is refused elsewhere until it has moved, and can move back', async ({
    expect,
  }) => {
    const [main, fast] = [await newStore(sql), await newStore('redis')]
    await withNode(main, fill, { secrets: [older] })
    const split = { ...(await allOn(fast)), secrets: [newer, older] }
    const refuse = (node) => expectRefusals(expect, node, (port) => `--ports ${port}`)
    await withNode(main, refuse, split)

    await move(main, fast, { ports: ['sessions'] })
    await move(main, fast, { ports: ['stores', 'idempotency', 'counters'] })
    expect(await spacesIn(fast)).not.toContain('sequence')
    await withNode(main, (node) => expectRefusals(expect, node, () => 'were moved to'))
    const withoutRedis = await withNode(main, reencrypt, { secrets: split.secrets })
    expect(withoutRedis.oldSecrets).toBe('unknown')
    expect((await withNode(main, reencrypt, split)).oldSecrets).toBe('unused')
    const rotated = { ...split, secrets: [newer] }
    expect(await withNode(main, read, rotated)).toEqual(filled)
    await withNode(main, (node) => sell(node, 'order-8'), rotated)

    await move(fast, main, { ports, replace: true })
    const check = async (node) => {
      expect(await read(node)).toEqual(filled)
      expect(await sell(node, 'order-8')).toBe(2n)
      expect(await sequence(node, 'orders').next()).toBeGreaterThan(1n)
    }
    await withNode(main, check, { secrets: [newer] })
  })

  test('a second driver for the server of records strands nothing', async ({ expect }) => {
    const main = await newStore(sql)
    await withNode(main, fill)
    expect(await withNode(main, read, await allOn(main))).toEqual(filled)
    expect(await withNode(main, read)).toEqual(filled)
  })

  test('records join the hot data on its engine, and --replace spares it', async ({ expect }) => {
    const [main, fast] = [await newStore(sql), await newStore('redis')]
    await withNode(main, fill, await allOn(fast))
    await move(main, fast, { replace: true })
    expect(await withNode(fast, read)).toEqual(filled)
  })
}
