import { expectTypeOf } from 'vitest'
import { z } from 'zod'
import { lossless } from '../../../src/api/codecs.ts'
import {
  type Idempotency,
  idempotency,
  participant,
  type Saga,
  type SagaStep,
  type SyncTransaction,
  saga,
  tcc,
} from '../../../src/api/transactions.ts'
import { refuse } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'

declare const node: HoldfastNode
declare const tx: SyncTransaction
const version = 1
const dated = async () => (Date.now() > 0 ? { at: new Date() } : refuse('no'))
interface Order {
  id: string
  items: { sku: string; count?: number }[]
}

saga<{ at: Date }>(node, 'json', { version })
  .step('a', {
    run: dated,
    compensate: (input, { result }) =>
      expectTypeOf([input, result]).toEqualTypeOf<({ at: Date } | undefined)[]>(),
  })
  .parallel({ b: { run: dated }, c: { run: () => undefined } })
  .step('d', {
    run(_, { results }) {
      expectTypeOf([results.a.at, results.b.at]).toEqualTypeOf<Date[]>()
      expectTypeOf(results.c).toEqualTypeOf<null>()
    },
  })

saga<{ at: Date }>(node, 'lossless', { version, codec: lossless })
  .step('a', { run: dated })
  .step('b', {
    run: ({ at }, { results }) => void expectTypeOf([at, results.a.at]).toEqualTypeOf<Date[]>(),
  })

const input = z.object({ at: z.string().transform((text) => new Date(text)) })
const parsed = saga(node, 'schema', { version, input }).step('a', {
  run: ({ at }) => void expectTypeOf(at).toEqualTypeOf<Date>(),
})
await parsed.run({ at: '2030-01-01' })
saga<{ at: Date }>(node, 'explicit', { version, input }).step('a', {
  run: ({ at }) => at.getTime(),
})

tcc<{ at: Date }>(node, 'json', { version })
  .step('a', {
    try: dated,
    confirm: ({ at }) => expectTypeOf(at).toEqualTypeOf<Date>(),
    cancel() {},
  })
  .step('b', {
    try: (_, { results }) => void expectTypeOf(results.a.at).toEqualTypeOf<Date>(),
    confirm() {},
    cancel() {},
  })

const charges: Idempotency = idempotency(node, 'json', { ttlMs: 1 })
const json = await charges.run('1', {}, dated)
if (json.status === 'executed') expectTypeOf(json.response.at).toEqualTypeOf<Date>()
const kept = await idempotency(node, 'lossless', { ttlMs: 1, codec: lossless }).run('1', {}, dated)
if (kept.status === 'executed') expectTypeOf(kept.response.at).toEqualTypeOf<Date>()
expectTypeOf(participant(node, 'p').apply(tx, '1', () => new Date())).toEqualTypeOf<Date>()

// Interfaces and generic wrappers compile as they did with 0.2.
const step: SagaStep<Order, unknown, Order> = {
  run: (order) => order,
  compensate: (_, { result }) => result?.id,
}
export const orders: Saga<Order, { readonly a: Order }> = saga<Order>(node, 'o', { version }).step(
  'a',
  step,
)

export function single<Input, Result>(
  run: (input: Input) => Promise<Result>,
): Saga<Input, { readonly a: Result }> {
  return saga<Input>(node, 'single', { version }).step('a', { run })
}

export async function once<Response>(work: () => Promise<Response>): Promise<Response | undefined> {
  const answer = await charges.run('1', {}, work)
  return answer.status === 'in-progress' ? undefined : answer.response
}

export const applied = <Result>(work: () => Result): Result =>
  participant(node, 'p').apply(tx, '1', work)
