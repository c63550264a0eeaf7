/** What the compiler says about mistakes in calls of overloaded functions, and what it infers for correct calls. */
import { beforeAll, expect, it } from 'vitest'
import { compile } from './compile.ts'
import { mistakes, preamble } from './mistakes.ts'

const correct = `
  import type { LockOptions } from 'holdfast/coordination'
  type Equal<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false
  declare function same<A, B>(a: A, b: B, ...differ: Equal<A, B> extends true ? [] : [never]): void
  type Dated = { at: Date }

  // Leaving out an option with a default changes no type.
  same(lock(node, 'a'), lock(node, 'a', { ttlMs: 1 }))
  let unfenced = lock(node, 'a', { fence: false })
  same(unfenced, lock(node, 'a', { fence: false, ttlMs: 1 }))
  let slots = semaphore(node, 'a', { permits: 1 })
  unfenced = slots
  slots = unfenced
  same(saga<Dated>(node, 'a'), saga<Dated>(node, 'a', { version: 1 }))
  same(tcc<Dated>(node, 'a'), tcc<Dated>(node, 'a', { version: 1 }))
  same(tcc(node, 'a', { input: converting }), tcc(node, 'a', { version: 1, input: converting }))
  same(twoPhaseCommit<Order>(node, 'a'), aCommit)
  same(workflow(node, 'a', load), workflow(node, 'a', {}, load))
  workflow(node, 'a', (input: Order, flow) => flow.step('a', () => input.sku))
  threePhaseCommit(node, 'a', { network: 'never-splits' })
  readWriteLock(node, 'a')
  election(node, 'a')
  barrier(node, 'a', { parties: 2 })
  orders.consume(({ sku }) => console.log(sku))
  topic<Order>(node, 'a').group('a').consume(({ sku }) => console.log(sku))
  upstream(node, 'a')
  client(node, service('a', { procedures: {} }))

  // Released programs read these types.
  same(valid as LockOptions['ttlMs'], Number())
  same(valid as Parameters<typeof lock>[2], valid as LockOptions)
  same(valid as Parameters<typeof saga>[2]['version'], Number())
  same(valid as ReturnType<typeof sqlite>, sqlite(valid as Parameters<typeof sqlite>[0]))
  same(valid as ReturnType<typeof cache<Order>>, cache<Order>(node, 'a', { freshMs: 1 }))

  // The last overload does not take calls from earlier ones.
  const untyped = JSON.parse('')
  declare const declared: { freshMs: number; load: typeof load }
  same(sqlite(untyped), sqlite('a.db'))
  same(await participant(node, 'a').apply(untyped, 'id', run), Number())
  same(await cache(node, 'a', declared).get('k'), order)

  const batched = cache(node, 'a', { freshMs: 1, loadAll: async (ids, { addTags }) => new Map(ids.map((id) => [Number(id), order])) })
  same(await batched.get(1), valid as Order | undefined)
  const dated = cache(node, 'a', { freshMs: 1, load: async (id) => new Date(id), loadAll: async (ids) => new Map(ids.map((id) => [id, new Date(id)])) })
  same(await dated.get(1n), valid as Date | undefined)
  same(await cache(node, 'a', { freshMs: 1, schema, loadAll: async (ids) => new Map(ids.map((sku) => [sku, order])) }).get(1), valid as Order | undefined)
`

const messages = new Map<string, string>()

beforeAll(() => {
  const programs = [correct, ...mistakes.map(([call]) => call)]
  const said = compile(programs.map((program) => preamble + program))
  for (const [index, program] of programs.entries()) messages.set(program, said[index])
}, 300_000)

it('accepts correct calls, and infers their types', () => {
  expect(messages.get(correct)).toBe('')
})

it.each(mistakes)('names the mistake in %s', (call, expected) => {
  const message = messages.get(call)
  // TypeScript 7 shows only the last overload.
  expect(message.split(/gave the following error\./).at(-1)).toMatch(expected)
  expect(message).not.toMatch(/'"a"' is not assignable|implicitly has/)
})
