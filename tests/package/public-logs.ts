/**
 * The table of log collection, for `public-api.ts`.
 */
import { logs } from '../../src/api/observability.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { only, optional, options, signal, text } from './places.ts'
import { type Made, name, row } from './public-api.ts'

export function ofLogs(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const shop = logs(node, 'shop', { files: [], retainMs: 60_000 })
  const words = { good: 'timeout', legal: ['empty text', '"__proto__"', 'a lone surrogate'] }
  const filter = {
    since: optional(only(new Date(0))),
    until: optional(only(new Date(1))),
    level: optional(only('error')),
    levelMin: optional(only('warn')),
    machine: optional(text()),
    trace: optional(only('a'.repeat(32))),
    process: optional(text()),
    signal,
  }
  const calls = {
    logs: row(logs, () => [
      only(node),
      name(),
      options({
        files: { good: [], legal: ['a list'] },
        retainMs: only(60_000),
        everyMs: optional(only(500)),
        machine: optional(text()),
        encoding: optional(only('gbk')),
        otlp: optional(
          options({
            url: only('http://127.0.0.1:4318/v1/logs'),
            protocol: optional(only('http/json')),
          }),
        ),
      }),
    ]),
    'logs().find': row(shop.find, () => [
      words,
      options({ ...filter, after: optional(only(undefined)), limit: optional(only(1)) }),
    ]),
    'logs().count': row(shop.count, () => [words, options(filter)]),
    'logs().flush': row(shop.flush, () => [options({ signal, timeoutMs: optional(only(5_000)) })]),
    'logs().stats': row(shop.stats, () => []),
  }
  return { calls, objects: { 'logs()': shop } }
}
