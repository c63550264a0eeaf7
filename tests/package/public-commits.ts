/**
 * The table of TCC, two-phase and three-phase commit, for `public-api.ts`.
 */

import { sqlite } from '../../src/api/drivers/sqlite.ts'
import {
  type Atomic,
  branch as defineBranch,
  remoteBranch,
  tcc,
  threePhaseCommit,
  twoPhaseCommit,
} from '../../src/api/transactions.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { BankModel } from '../scenarios/commit/bank-model.sim.ts'
import { any, notYet, only, optional, options, reason, text } from './places.ts'
import { type Call, type Made, name, named, row } from './public-api.ts'

export function ofCommits(node: HoldfastNode, db: object): Pick<Made, 'calls' | 'objects'> {
  const work = only(() => 1)
  const signal = optional(only(new AbortController().signal))
  const branch = {
    database: only(new BankModel('bank', () => 0).database(async () => {})),
    run: work,
  }
  const reserving = {
    try: work,
    confirm: work,
    cancel: work,
    parallel: optional(only(true)),
    timeoutMs: optional(only(500)),
  }
  const common = {
    version: optional(only(1)),
    input: optional(only(undefined)),
    timeoutMs: optional(only(5_000)),
    concurrency: optional(only(5)),
    ttlMs: optional(only(600_000)),
    parkedRetryMs: optional(only(60_000)),
  }
  const protocols = [
    [tcc, options(common), options(reserving)],
    [twoPhaseCommit, options(common), options(branch)],
    [threePhaseCommit, options({ ...common, network: only('never-splits') }), options(branch)],
  ] as const
  const url = 'http://127.0.0.1:1/reserve'
  const list = options({
    items: work,
    remote: only(remoteBranch(url)),
    concurrency: optional(only(2)),
  })
  const calls: Record<string, Call> = {
    remoteBranch: row(remoteBranch, () => [
      only(url),
      options({ headers: { good: {}, legal: ['undefined', 'an object'] } }),
    ]),
    branch: row(defineBranch, () => [
      only(node),
      name(),
      options({
        database: only(sqlite(db as never)),
        run: work,
        compensate: optional(work),
        timeoutMs: optional(only(500)),
        retainMs: optional(only(5_000)),
      }),
    ]),
  }
  const objects: Record<string, object> = {}
  let names = 0
  for (const [protocol, given, step] of protocols) {
    const define = protocol as unknown as (...values: unknown[]) => Atomic<unknown, object>
    const fresh = () => define(node, `commit-${++names}`, given.good)
    const made = fresh().step('pay', step.good as never)
    const methods = {
      step: row(
        (name: never, one: never) => fresh().step(name, one),
        () => [only('pay'), step],
      ),
      each: row(
        (name: never, one: never) => fresh().each(name, one),
        () => (protocol === threePhaseCommit ? [] : [only('lines'), list]),
      ),
      // A server makes their arguments. The tests of joins send malformed requests.
      fetch: row(made.fetch, () => []),
      handle: row(made.handle, () => []),
      retryAll: row(made.retryAll, () => []),
      run: row(made.run, () => [any(1), options({ signal, id: optional(text()) })]),
      begin: row(made.begin, () => [any(1), options({ id: optional(text()) })]),
      wait: row(made.wait, () => [notYet(text()), notYet(options({ signal }))]),
      find: row(made.find, () => [text()]),
      cancel: row(made.cancel, () => [text(), reason]),
      retry: row(made.retry, () => [text()]),
      skip: row(made.skip, () => [text(), optional(text('pay'))]),
      force: row(made.force, () => [text(), reason]),
    }
    calls[protocol.name] = row(
      (...values: never[]) => define(...values).step('pay', step.good as never),
      () => [only(node), named((name) => name), given],
    )
    for (const [method, call] of Object.entries(methods))
      calls[`${protocol.name}().${method}`] = call
    objects[`${protocol.name}()`] = made
  }
  return { calls, objects }
}
