/**
 * Log cases for argument validation.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { LogStore } from '../../../core/ports/log-store.ts'
import { checkRejects } from '../assertions.ts'
import { entry, type LogCase, onLog, partitions } from './log-fixture.ts'

type Call = (store: LogStore, log: string) => unknown

const invalidCalls: Readonly<Record<string, Call>> = {
  'an id that is too long': (store, log) => store.append(log, entry('x'.repeat(201))),
  'half a surrogate pair': (store, log) => store.append(log, { id: 'a', body: '\ud800' }),
  'a NUL character': (store, log) => store.append(log, entry('a', 'k\0')),
  'a body that is too long': (store, log) =>
    store.append(log, { id: 'a', body: 'x'.repeat(262_145) }),
  'a log without a name': (store) => store.append('', entry('a')),
  'no partitions': (store, log) => store.declare(log, { partitions: 0 }),
  'a partition that is not there': (store, log) =>
    store.read(log, partitions, 'oldest', { limit: 1 }),
  'an empty page': (store, log) => store.read(log, 0, 'oldest', { limit: 0 }),
  'a foreign position': (store, log) => store.read(log, 0, "1' or 1=1", { limit: 1 }),
  'no date': (store, log) => store.at(log, 0, new Date(Number.NaN)),
  'a member without a time to live': (store, log) =>
    store.join(log, 'g', { ttlMs: 0 }, async () => {}),
}

export const limitCases: readonly LogCase[] = Object.entries(invalidCalls).map(([what, call]) => ({
  name: `${what} is refused`,
  shows: ['G-11'],
  run: onLog(async ({ log, store }) => {
    const called = (async () => call(store, log))()
    await checkRejects(called, InvalidArgumentError, what)
  }),
}))
