/**
 * The table of topics and their groups, for `public-api.ts`.
 */
import { topic } from '../../src/api/messaging.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { any, only, optional, options, text } from './places.ts'
import { letters, type Made, name, row, work } from './public-api.ts'

export function ofTopics(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const events = topic(node, 'events')
  const group = events.group('billing')
  const entry = { id: optional(text()), key: optional(text()) }
  const calls = {
    topic: row(topic, () => [
      only(node),
      name(),
      options({
        retainMs: optional(only(1_000)),
        partitions: optional(only(16)),
        version: optional(only(1)),
        schema: optional(only(undefined)),
        upgrade: { good: {}, legal: ['undefined', 'an object'], either: ['a list'] },
      }),
    ]),
    'topic().send': row(events.send, () => [any('a'), options(entry)]),
    'topic().sendAll': row(events.sendAll, () => [only([{ payload: 1 }])]),
    'topic().group': row(events.group, () => [
      name(),
      options({ start: optional(only('newest')) }),
    ]),
    'group().consume': row(
      (...values: Parameters<typeof group.consume>) => group.consume(...values).stop(),
      () => [only(work), options({ concurrency: optional(only(1)), ttlMs: optional(only(1_000)) })],
    ),
    'group().deadLetters': row(group.deadLetters, () => [letters]),
    'topic().deleteGroup': row(events.deleteGroup, () => [text('retired')]),
    'group().discard': row(group.discard, () => [{ good: ['a'], legal: [], either: ['a list'] }]),
    'group().redrive': row(group.redrive, () => [
      { good: 'all', legal: ['a list'] },
      { ...options({ count: only(5), everyMs: only(5) }), legal: ['undefined'] },
    ]),
  }
  return { calls, objects: { 'topic()': events, 'group()': group } }
}
