/**
 * Uses each thing that a toolchain can break: the SQLite thread, lazily loaded code, every dependency, the console's
 * files, error classes and a clean stop. `toolchains.ts` rewrites the imports and the export for CommonJS.
 */
import { readFile } from 'node:fs/promises'
import { HoldfastError, holdfast, refuse } from 'holdfast'
import { schedule } from 'holdfast/compute'
import { dashboard } from 'holdfast/console'
import { lock } from 'holdfast/coordination'
import { cache, jwt, lru, sessions } from 'holdfast/data'
import { queue } from 'holdfast/messaging'
import { InvalidArgumentError, UnavailableError } from 'holdfast/ports'
import { client, procedure, serve, service } from 'holdfast/services'
import { idempotency, saga } from 'holdfast/transactions'

export async function tour() {
  const node = holdfast({ namespace: `tour-${Math.random().toString(36).slice(2)}`, observe: [] })
  const seen = {}

  const orders = queue(node, 'orders')
  const arrived = new Promise((resolve) => orders.consume(resolve, { concurrency: 1 }))
  const stock = service('stock', { procedures: { left: procedure(), take: procedure() } })
  serve(node, stock, { left: () => 3, take: () => refuse('sold out') })
  const placeOrder = saga(node, 'place-order', { version: 1 })
    .step('reserve', { run: () => 'reserved', compensate: () => {} })
    .step('pay', { run: () => refuse('card declined') })
  schedule(node, 'report', { cron: '0 3 1 1 *', timeZone: 'UTC', run() {} })
  const page = dashboard(node, { allow: () => true })
  await node.start()

  try {
    seen.lock = await lock(node, 'invoice', { ttlMs: 10_000 }).run('42', () => 'held')
    await orders.send({ sku: 'soap' })
    seen.message = (await arrived).sku
    seen.saga = (await placeOrder.run({}, { id: 'order-1' })).reason

    const remote = client(node, stock, { timeoutMs: 30_000 })
    seen.rpc = await remote.left()
    const refusal = await remote.take().catch((error) => error)
    seen.refusal = refusal instanceof HoldfastError
    const invalid = await orders.send({}, { delayMs: -1 }).catch((error) => error)
    seen.errorClass =
      invalid instanceof InvalidArgumentError && !(invalid instanceof UnavailableError)

    const charges = idempotency(node, 'charge', { ttlMs: 10_000 })
    seen.charge = (await charges.run('key', { cents: 5 }, () => 'receipt')).response
    const near = lru({ entriesMax: 10 })
    const prices = cache(node, 'prices', {
      freshMs: 1_000,
      timeoutMs: 30_000,
      near,
      load: () => 499,
    })
    seen.cache = await prices.get('soap')
    const store = jwt({ issuer: 'shop', secrets: ['0123456789abcdef0123456789abcdef'] })
    const logins = sessions(node, 'logins', { idleMs: 60_000, store })
    seen.session = (await logins.get((await logins.create({ user: 'ann' })).id)).data.user

    const script = await page(new Request('http://localhost/holdfast?file=page.js'))
    seen.console = script.status === 200 && (await script.text()).length > 10_000

    // In Jest this error comes from another realm.
    const failing = queue(node, 'failing')
    failing.consume(() => readFile('/no/such/file'), { concurrency: 1, attemptsMax: 1 })
    await failing.send({})
    const letters = []
    while (letters.length === 0) {
      for await (const letter of failing.deadLetters()) letters.push(letter)
    }
    seen.deadLetter = /ENOENT.*\n\s+at /s.test(letters[0].reason)
  } finally {
    await node.stop()
  }
  return seen
}
