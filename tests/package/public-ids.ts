/**
 * The table of ids, numbers and configuration, for `public-api.ts`.
 */
import {
  configuration,
  counter,
  gaplessSequence,
  sequence,
  snowflake,
} from '../../src/api/coordination.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { any, everything, only, optional, options, text, waiting } from './places.ts'
import { type Made, name, row } from './public-api.ts'

export function ofIds(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const stock = counter(node, 'stock')
  const pricing = configuration(node, 'pricing', { initial: 19 })
  const invoices = gaplessSequence(node, 'invoice')
  const bound = optional(only(undefined))
  const calls = {
    sequence: row(sequence, () => [only(node), name(), options({ step: optional(only(10)) })]),
    snowflake: row(snowflake, () => [only(node), name()]),
    gaplessSequence: row(gaplessSequence, () => [only(node), name()]),
    'gaplessSequence().next': row(invoices.next, () => [only(undefined)]),
    'gaplessSequence().continueAfter': row(invoices.continueAfter, () => [
      only(undefined),
      only(0),
    ]),
    counter: row(counter, () => [only(node), name(), options({ retainMs: optional(only(5_000)) })]),
    'counter().add': row(stock.add, () => [
      text(),
      { good: 1, legal: ['-1'] },
      options({ id: optional({ ...text(), good: undefined }) }),
    ]),
    'counter().tryAdd': row(stock.tryAdd, () => [
      text(),
      { good: 1, legal: ['-1'] },
      options({
        id: optional({ ...text(), good: undefined }),
        min: { ...bound, legal: ['undefined', '-1'] },
        max: { ...bound, legal: ['undefined', '-1'] },
      }),
    ]),
    'counter().get': row(stock.get, () => [text()]),
    configuration: row(configuration, () => [
      only(node),
      name(),
      options({
        initial: { ...any(1), either: everything.filter((value) => value !== 'undefined') },
        version: optional(only(1)),
        schema: optional(only(undefined)),
        upgrade: { good: {}, legal: ['undefined', 'an object'], either: ['a list'] },
      }),
    ]),
    'configuration().update': row(pricing.update, () => [only((present: number) => present)]),
    'configuration().ready': row(pricing.ready, () => []),
    'configuration().watch': row(pricing.watch, () => [waiting]),
  }
  const objects = {
    'sequence()': sequence(node, 'customer'),
    'snowflake()': snowflake(node, 'order'),
    'gaplessSequence()': invoices,
    'counter()': stock,
    'configuration()': pricing,
  }
  return { calls, objects }
}
