/** The defaults of common calls, and the errors for a newcomer's mistakes in JavaScript. */
import { barrier, election, httpFence, lock, readWriteLock, semaphore } from 'holdfast/coordination'
import { cache } from 'holdfast/data'
import { workflow } from 'holdfast/jobs'
import { queue, topic } from 'holdfast/messaging'
import { client, procedure, service, upstream } from 'holdfast/services'
import { branch, saga, tcc } from 'holdfast/transactions'
import { expect } from 'vitest'
import { test } from '../features/jobs/guarantees/virtual-time.ts'

const run = () => 1

test('a definition without ttlMs or timeoutMs is the one with 30 seconds', async ({ node }) => {
  for (const [define, required] of [
    [lock],
    [readWriteLock],
    [election],
    [httpFence],
    [semaphore, { permits: 2 }],
    [barrier, { parties: 2 }],
  ]) {
    expect(define(node, 'a', required)).toBe(define(node, 'a', { ...required, ttlMs: 30_000 }))
  }
  await using held = await lock(node, 'a').acquire('key')
  expect(held.remainingMs()).toBeGreaterThan(25_000)
  expect(upstream(node, 'a')).toBe(upstream(node, 'a', { timeoutMs: 30_000 }))
  const stock = service('stock', { procedures: { count: procedure() } })
  expect(client(node, stock)).toBe(client(node, stock, { timeoutMs: 30_000 }))
})

test('transactions and workflows without options have version 1', async ({ node, deploy }) => {
  const { app } = await deploy((node) => [
    saga(node, 'a').step('a', { run }),
    tcc(node, 'b').step('a', { try: run, confirm: run, cancel: run }),
    workflow(node, 'c', run),
  ])
  for (const defined of app)
    expect((await defined.run(1, { id: 'x' })).status).toMatch(/^(committed|completed)$/)
  expect(await app[2].find('x')).toMatchObject({ version: 1 })
  for (const define of [saga, tcc]) {
    define(node, define.name).step(
      'a',
      define === saga ? { run } : { try: run, confirm: run, cancel: run },
    )
    expect(() => define(node, define.name, { version: 1 })).toThrow(/version 1/)
  }
})

test('a consumer without options handles one message at a time', async ({ node, pass }) => {
  const orders = queue(node, 'orders')
  const placed = topic(node, 'placed')
  for (const [sender, source] of [
    [orders, orders],
    [placed, placed.group('a')],
  ]) {
    const calls = []
    source.consume(async () => {
      calls.push('begin')
      await pass(1_000)
      calls.push('end')
    })
    for (const key of ['a', 'b']) await sender.send(key, { key })
    await pass(10_000)
    expect(calls).toEqual(['begin', 'end', 'begin', 'end'])
  }
})

test('an upstream takes URLs, and its TLS follows their scheme', async ({ node }) => {
  const plain = upstream(node, 'plain', { endpoints: ['http://127.0.0.1:81/'] })
  expect(await plain.run(({ address }) => address)).toBe('127.0.0.1:81')
  expect(upstream(node, 'secure', { endpoints: ['https://[::1]'] })).toBe(
    upstream(node, 'secure', { endpoints: ['[::1]:443'], tls: true }),
  )
  for (const [options, message] of [
    [{ endpoints: ['http://localhost', 'https://localhost'] }, 'to match the other endpoints'],
    [{ endpoints: ['https://localhost'], tls: false }, 'to match its option tls'],
    [{ endpoints: ['http://localhost/api'] }, 'without a path'],
    [{ endpoints: ['http://me:secret@localhost'] }, 'is a URL with credentials'],
  ]) {
    expect(() => upstream(node, 'wrong', options)).toThrow(message)
  }
})

test('errors name the wrong type and the missing options', async ({ node }) => {
  await expect(cache(node, 'a', { freshMs: 1 }).get(7.5)).rejects.toThrow('is 7.5; expected a')
  await expect(lock(node, 'a').run(7.5, run)).rejects.toThrow('is 7.5; expected a string')
  expect(() => cache(node, 'b')).toThrow('expected an object with { freshMs }')
  expect(() => semaphore(node, 'b')).toThrow('permits of the semaphore "b" is undefined')
})

test('a misspelled compensate is refused without strict, unless the step is never undone', async ({
  deploy,
  pass,
}) => {
  const { node } = await deploy(() => {}, { strict: false })
  const advice = 'did you mean "compensate"?'
  const order = saga(node, 'order')
  for (const name of ['compensat', 'conpensate', 'compensation', 'undo', 'rollBack']) {
    expect(() => order.step('a', { run, [name]: run })).toThrow(advice)
  }
  expect(() => order.each('a', { items: () => [], run, undo: run })).toThrow(advice)
  expect(() => branch(node, 'a', { run, undo: run })).toThrow(advice)
  order
    .step('a', { run, compensate: run, undo: run })
    .step('b', { run, undo: 'by hand' })
    .step('c', { run, undo: run, pivot: true })
    .step('d', { run, undo: run })
  expect(await order.run(1)).toMatchObject({ status: 'committed' })

  const runs = workflow(node, 'runs', (_, flow) => flow.step('a', run, { compensat: run }))
  const { id } = await runs.begin(1)
  await pass(1_000)
  expect((await runs.find(id)).parked.reason).toContain(advice)
})
