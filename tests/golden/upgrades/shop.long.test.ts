/**
 * A data folder of the last release opens, and its transactions end, wherever that release was killed.
 */
import { afterAll, expect, it } from 'vitest'
import { isAlive, type RunningShop, shops, until } from '../../examples/shop/running-shop.ts'
import { commandOf } from '../entry-point.mjs'
import { builtRelease, releases } from '../stores.mjs'

const house = shops()
afterAll(house.close, 120_000)

const flags = ['--instances', 'order=1,inventory=1']
const readyMaxMs = 400_000
const items = [{ sku: 'sku-007', quantity: 1 }]
const gift = { action: 'load', userId: 'u2', code: 'card', amountCents: 500 }
const giftKey = { 'idempotency-key': 'gift' }

const stock = async (shop: RunningShop) => (await shop.get('/api/inventory/sku-007')).body
const balance = async (shop: RunningShop) => (await shop.get('/api/accounts/u2')).body?.balanceCents

it('finishes the orders and the gift card transfer of the last release', async () => {
  const release = builtRelease(Object.values(releases).at(-1))
  const dataFolder = house.freshFolder()
  const command = [process.execPath, commandOf(release), 'up', 'build/shop/plan.js']
  const old = await house.startShop({ command, cwd: release, dataFolder, flags, readyMaxMs })
  const pause = (name: string) => old.post(`/api/processes/${name}/kill`, { signal: 'SIGSTOP' })
  const opening = await balance(old)

  // These stop after their first step: one order will be paid, and the other compensated.
  await pause('payment-1')
  const orders = [await old.order('paid', items), await old.order('unpaid', items, 'nobody')]
  await until('two reservations', async () => (await stock(old))?.reserved === 2 || undefined)
  await pause('inventory-1')
  orders.push(await old.order('unreserved', items))
  orders.push(await old.order('too-many', [{ sku: 'sku-007', quantity: 5_000 }]))
  old.post('/api/gift-cards', gift, giftKey).catch(() => {})
  await until('the first leg', async () => (await balance(old)) === opening - 500 || undefined)
  const pids = (await old.processes()).flatMap(({ pid }) => pid ?? [])
  process.kill(-old.pid, 'SIGKILL')
  await until('all processes to end', () => (pids.some(isAlive) ? undefined : true))

  const shop = await house.startShop({ dataFolder, flags, readyMaxMs })
  const ends = await Promise.all(orders.map(shop.untilEnded))
  expect(ends.map(({ status, reason }) => reason ?? status)).toEqual([
    'confirmed',
    'insufficient-funds',
    'confirmed',
    'out-of-stock',
  ])
  expect(await stock(shop)).toMatchObject({ available: 998, reserved: 0, sold: 2 })
  await until('the cancelled leg', async () => (await balance(shop)) === opening || undefined)

  expect(await shop.order('paid', items)).toBe(orders[0])
  expect(await shop.untilEnded(await shop.order('new', items))).toMatchObject({
    status: 'confirmed',
  })
  expect(await stock(shop)).toMatchObject({ reserved: 0, sold: 3 })
  const broken = (await shop.brokenInvariants()).map(({ name }) => name)
  // The other invariants have deadlines, which a slow restart can miss.
  for (const name of [
    'money-conserved',
    'nothing-oversold',
    'ended-orders-whole',
    'gift-cards-balance',
  ])
    expect(broken).not.toContain(name)
}, 900_000)
