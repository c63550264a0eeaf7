/**
 * Leader election. One candidate at a time holds a lease with an increasing fencing token, and announces itself in the
 * registry.
 *
 * Guaranteed: leaders are totally ordered by token, the work of one process never runs twice at once, and its signal aborts
 * before the engine could elect another. Not guaranteed: that only one process believes that it leads. A leader can be paused
 * after a check, so its writes must be fenced with `held.fence(tx)`.
 */

import { ClosedError } from '../../../core/errors/errors.ts'
import {
  requireHandler,
  requireInteger,
  requireNode,
  requireObject,
  requireText,
} from '../../../core/options/arguments.ts'
import { withDefault } from '../../../core/options/defaults.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Observed, Part, Running } from '../../../core/ports/node.ts'
import { desiredState } from '../../../core/primitives/registration/desired-state.ts'
import { membershipList } from '../../../core/primitives/registration/membership-list.ts'
import {
  observedPart,
  type StateSource,
} from '../../../core/primitives/registration/observed-part.ts'
import { watchRegistry } from '../../../core/primitives/registration/registry-watch.ts'
import { subscribers } from '../../../core/runtime/notifier.ts'
import type { Held } from '../lock/held.ts'
import { escapedKeyPrefix } from '../lock/key-path.ts'
import { ttlMsDefault } from '../lock/options.ts'
import { createCandidate } from './candidate.ts'

const names = optionNames<ElectionOptions>({ ttlMs: true }, { leaseDuration: 'ttlMs' })

export interface ElectionOptions {
  /**
   * How long after the leader's last heartbeat another process can be elected. A lower value fails over sooner, but a
   * pause is more easily mistaken for a crash. 100 to 3_600_000; an engine may need more than 100.
   * @defaultValue 30_000
   */
  readonly ttlMs: number
}

export interface Leader {
  /** The leader's machine and process. */
  readonly holder: string
  /** The fencing token, which increases with every leader. */
  readonly token: bigint
}

/**
 * `current()` and `watch()` give the leader, or `undefined` if none is known. They can be stale, so do not use them as
 * a lock.
 */
export interface Election extends Observed<Leader | undefined> {
  /**
   * Runs `work` whenever this process is the leader, from `node.start()` on. When `work` returns or throws, the process
   * resigns and becomes a candidate again. The `signal` of the lease aborts when leadership ends. `stop()` resigns, so
   * that another process takes over without waiting for `ttlMs`.
   */
  lead(work: (held: Held) => unknown): Running
}

/**
 * Defines a leader election: of all processes that call `lead`, one runs its function at a time.
 *
 * Each leader has a larger fencing token than the previous one. A paused leader can overlap with its successor, so
 * protect writes with `fence(tx)`.
 *
 * @example
 * import { setTimeout as sleep } from 'node:timers/promises'
 *
 * election(node, 'reports', { ttlMs: 10_000 }).lead(async ({ signal }) => {
 *   while (!signal.aborted) {
 *     await sendReport()
 *     await sleep(60_000, undefined, { signal })
 *   }
 * })
 * await node.start()
 */
export function election(
  node: HoldfastNode,
  name: string,
  given?: Partial<ElectionOptions>,
): Election {
  const options = withDefault(given, 'ttlMs', ttlMsDefault)
  requireNode(node)
  requireText('name of the election', name, 100)
  requireObject(`options of the election "${name}"`, options)
  const { ttlMs } = options
  requireInteger(`ttlMs of the election "${name}"`, ttlMs, 100, 3_600_000)
  checkOptionNames(node, `the election "${name}"`, options, names)
  return node.part('election', name, options, () => createElection(node, name, ttlMs))
}

function createElection(node: HoldfastNode, name: string, ttlMs: number): Election & Part {
  const prefix = `election/${escapedKeyPrefix(name)}`
  const part = observedPart<Leader | undefined, StateSource<Leader | undefined>>(node, {
    subject: `election "${name}"`,
    unknown: undefined,
    open: () => watchLeader(node, name, prefix),
  })
  return Object.assign(part, {
    lead(work: (held: Held) => unknown): Running {
      requireHandler(`work of the leader "${name}"`, work)
      return node.part('candidate', name, { work }, () =>
        createCandidate(node, { name, prefix, ttlMs, work }),
      )
    },
  })
}

/** Leaders register under their tokens, so the largest of those present is the latest. */
async function watchLeader(
  node: HoldfastNode,
  name: string,
  prefix: string,
): Promise<StateSource<Leader | undefined>> {
  const { runtime, observer } = node
  const registry = await node.port('registry')
  const leaders = membershipList({ prefix, read: parseLeader })
  const changes = subscribers()
  const firstUpdate = desiredState(undefined)
  let leader: Leader | undefined
  const watch = watchRegistry(runtime, registry, {
    prefix,
    report: { observer, task: `the watch of the election "${name}"` },
    onUpdate(update) {
      for (const anomaly of leaders.apply(update, 0)) observer.event(anomaly, { service: name })
      const before = leader
      leader = leaders
        .present()
        .reduce<Leader | undefined>(
          (latest, other) => (latest && latest.token > other.token ? latest : other),
          undefined,
        )
      firstUpdate.markApplied(firstUpdate.version())
      if (leader?.token !== before?.token) changes.notify()
    },
  })
  return {
    state: () => leader,
    subscribe: changes.add,
    ready: firstUpdate.waitUntilApplied,
    close() {
      firstUpdate.close(new ClosedError(`the election "${name}" was stopped`))
      return watch.close()
    },
  }
}

function parseLeader(text: string, token: string): Leader | undefined {
  try {
    const { format, holder } = JSON.parse(text)
    if (format !== 1 || typeof holder !== 'string') return undefined
    return Object.freeze({ holder, token: BigInt(token) })
  } catch {
    return undefined
  }
}
