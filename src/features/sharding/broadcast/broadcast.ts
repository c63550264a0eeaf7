/**
 * `broadcast(work)`: the work runs at the source, whose triggers record its rows. The other databases repeat them in open
 * transactions, which commit after the source. If a process dies in between, any other repeats them from the row log.
 */

import { isRefusal } from '../../../core/errors/errors.ts'
import type { Part } from '../../../core/ports/node.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { repeatUntilStopped } from '../../../core/runtime/lifecycle/retry-loop.ts'
import { statementChecks } from '../../../core/runtime/text/statement-checks.ts'
import { andThen, runSteps, shardError } from '../database/shard.ts'
import { requireNoDirectWrite } from '../guard/direct-writes.ts'
import { guardError } from '../guard/errors.ts'
import type { Router } from '../map/router.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { abortable } from '../reads/abortable.ts'
import { type Proposal, propose } from './proposal.ts'
import { CopyFailed } from './replay/copy.ts'
import {
  catchUp,
  hopsMax,
  knownSource,
  prepareBroadcast,
  unstableSourceError,
} from './replication.ts'
import { beginAtSource, type OpenBroadcast } from './source.ts'

type Work<Result> = (tx: unknown) => Result | Promise<Result>

export interface BroadcastPart extends Part {
  run<Result>(work: Work<Result>, signal: AbortSignal | undefined): Promise<Result>
}

/** How often a started process checks for an incomplete copy. */
const pollMs = 2_000

/** Rolls back a transaction in a database that has handed its role over, or whose catalog has changed. */
class NotBegun extends Error {}

export function createBroadcastPart(set: ShardSet, open: () => Promise<Router>): BroadcastPart {
  const { node, name } = set
  const task = `broadcast tables of the shards "${name}"`
  let loop: Promise<void> | undefined
  const { running, signal } = createLifecycle(`the ${task}`, { close: () => loop })
  const retries = {
    outage: trackOutage(node, { task: `copy of the ${task}`, signal }),
    backoff: { baseMs: 100, capMs: pollMs },
    signal,
    stream: 'broadcast',
    background: true,
  }
  return {
    ...running,
    async start() {
      await open()
      loop ??= repeatUntilStopped(node.runtime, retries, () =>
        catchUp(set, signal).then(() => pollMs),
      )
    },
    run: async (work, signal) => runBroadcast(await abortable(set, signal, open), work, signal),
  }
}

async function runBroadcast<Result>(
  router: Router,
  work: Work<Result>,
  signal: AbortSignal | undefined,
): Promise<Result> {
  const { set } = router
  let hasBegun = false
  let proposal: Proposal | undefined
  function runWork(open: OpenBroadcast | undefined, tx: unknown): Result | Promise<Result> {
    if (open === undefined) throw new NotBegun()
    statementChecks.set(tx as object, (sql) => {
      requireNoDirectWrite(set, open.source.dialect.name, sql)
      open.statements.push(sql)
    })
    hasBegun = true
    return andThen(work(tx), (result) => {
      statementChecks.delete(tx as object)
      if (isRefusal(result)) return result
      return andThen(propose(open, tx, { signal }), (proposed) => {
        proposal = proposed
        return result
      })
    })
  }
  for (let hop = 0; hop < hopsMax; hop++) {
    const known = hop === 0 ? knownSource(set) : undefined
    const source = known ?? (await prepareBroadcast(set, signal))
    let result: Result
    try {
      result = await source.database.transaction(
        (tx) => {
          const steps = beginAtSource(router, source, known === undefined)
          return andThen(runSteps(source.dialect, tx, steps), (open) => runWork(open, tx))
        },
        { isolation: 'read committed', ...(signal && { signal }) },
      )
    } catch (error) {
      await proposal?.withdraw()
      if (error instanceof CopyFailed) throw await error.failure
      if (hasBegun) throw guardError(error)
      // The known source may have been retired and switched off.
      if (error instanceof NotBegun || (known && !signal?.aborted)) continue
      throw shardError(source.name, error)
    }
    await proposal?.complete()
    return result
  }
  throw unstableSourceError(set)
}
