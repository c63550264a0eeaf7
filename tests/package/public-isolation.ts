/**
 * The table of isolation, its countermeasures in sagas, and choreography, for `public-api.ts`.
 */
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { topic } from '../../src/api/messaging.ts'
import * as transactions from '../../src/api/transactions.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import type { SyncSqlite } from '../../src/core/runtime/sqlite/sqlite.ts'
import { any, notYet, only, optional, options, reason, signal, text, waiting } from './places.ts'
import { type Made, name, named, row, work } from './public-api.ts'
import type { Connection } from './public-joined.ts'

type Rows = Pick<Made, 'calls' | 'objects'>

export function ofIsolation(node: HoldfastNode, db: Connection): Rows {
  const database = sqlite(db as unknown as SyncSqlite)
  const control = transactions.mvcc()
  const runner = transactions.transaction(node, 'move', { database, isolation: 'serializable' })
  const store = transactions.transactionalStore(node, 'seats', { control })
  const limits = { attemptsMax: optional(only(3)), timeoutMs: optional(only(50)) }
  db.exec('CREATE TABLE seat (id TEXT, price INTEGER, locked_by TEXT)')
  const joined =
    (call: (...values: never[]) => unknown) =>
    (...values: never[]) =>
      database.transaction(() => call(...values))
  const known = (good: string) => notYet(text(good))
  const id = { ...text(), either: ['NaN', '-1', '1e300'] }
  const lock = () => [only(db), known('seat'), options({ id, holder: text() })]
  const whole = { good: 1, legal: ['-1'] }
  const variants = ofProtocols(node)
  const calls = {
    ...variants.calls,
    transaction: row(transactions.transaction, () => [
      only(node),
      name(),
      options({ database: only(database), isolation: optional(only('serializable')), ...limits }),
    ]),
    'transaction().run': row(runner.run, () => [only(() => 1), waiting]),
    mvcc: row(transactions.mvcc, () => [options({ isolation: optional(only('snapshot')) })]),
    transactionalStore: row(transactions.transactionalStore, () => [
      only(node),
      name(),
      options({ control: only(control), ...limits }),
    ]),
    'transactionalStore().run': row(store.run, () => [only(work), waiting]),
    acquireSemanticLock: row(joined(transactions.acquireSemanticLock), lock),
    releaseSemanticLock: row(joined(transactions.releaseSemanticLock), lock),
    commutativeUpdate: row(joined(transactions.commutativeUpdate), () => [
      only(db),
      known('seat'),
      options({ id, column: known('price'), by: whole, min: optional(whole) }),
    ]),
  }
  return {
    calls,
    objects: { ...variants.objects, 'transaction()': runner, 'transactionalStore()': store },
  }
}

function ofProtocols(node: HoldfastNode): Rows {
  const from = topic(node, 'watched', { partitions: 1 })
  const none = (): undefined => undefined
  const watcher = transactions.choreography(node, 'watcher', {
    from,
    id: none,
    end: none,
    timeoutMs: 50,
  })
  const definition = transactions.saga(node, 'way', { version: 1 }).step('pay', { run: work })
  const routed = transactions.byValue({
    isRisky: () => true,
    risky: definition,
    otherwise: definition,
  })
  const begin = () => [any(1), options({ id: optional(text()) })]
  const calls = {
    choreography: row(transactions.choreography, () => [
      only(node),
      named((fresh) => fresh),
      options({
        from: only(from),
        id: only(none),
        end: only(none),
        step: optional(only(String)),
        overdue: optional(only(none)),
        timeoutMs: only(50),
      }),
    ]),
    'choreography().wait': row(watcher.wait, () => [
      notYet(text()),
      notYet(options({ signal: notYet(signal) })),
    ]),
    'choreography().find': row(watcher.find, () => [text()]),
    'choreography().force': row(watcher.force, () => [text(), reason]),
    byValue: row(transactions.byValue, () => [
      options({ isRisky: only(none), risky: only(definition), otherwise: only(definition) }),
    ]),
    'byValue().run': row(routed.run, begin),
    'byValue().begin': row(routed.begin, begin),
    'byValue().find': row(routed.find, () => [text()]),
  }
  return { calls, objects: { 'choreography()': watcher, 'byValue()': routed } }
}
