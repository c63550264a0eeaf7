/**
 * Leader election: of all processes that want to, one leads, under a token that grows with every leader. Others learn who
 * it is from the registry.
 *
 * Promised: leaders are totally ordered by token, the work of one process never runs twice at once, and its signal aborts
 * before the engine could elect another. Not promised: that there are never two who believe that they lead. A process can
 * be paused between the check and the act, so what leaders write must refuse old tokens: `right.fence(tx)`.
 */

import { ClosedError } from '../../errors.ts'
import {
  requireFunction,
  requireGiven,
  requireInteger,
  requireNode,
  requireText,
} from '../../ports/arguments.ts'
import type { HoldfastNode, Observed, Part, Running } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { desiredState } from '../../primitives/registration/desired-state.ts'
import { membershipList } from '../../primitives/registration/membership-list.ts'
import { type Followed, observedPart } from '../../primitives/registration/observed-part.ts'
import { watchedRegistry } from '../../primitives/registration/watched-registry.ts'
import { subscribers } from '../../runtime/notifier.ts'
import type { Held } from '../lock/held.ts'
import { keysBelow } from '../lock/key-path.ts'
import { candidate } from './candidate.ts'

const names = optionNames<ElectionOptions>({ ttlMs: true }, { leaseDuration: 'ttlMs' })

export interface ElectionOptions {
  /**
   * How long after the death of the leader may another take over? 100 to 3_600_000, and no less than the engines can
   * keep. No default: only you know how long a pause can be.
   */
  readonly ttlMs: number
}

export interface Leader {
  /** The leader's machine and process. */
  readonly holder: string
  /** Grows with every leader. */
  readonly token: bigint
}

/** `undefined`: nobody leads, as far as is known. What is known can be old; never use it as a lock. */
export interface Election extends Observed<Leader | undefined> {
  /**
   * Runs `work` whenever this process leads, from `node.start()` on. When the work ends, or fails, the process resigns
   * and stands for election again. Its right's `signal` aborts when the process leads no longer; it does not stand again
   * before the work has ended. `stop()` resigns, and the next takes over at once.
   */
  lead(work: (right: Held) => unknown): Running
}

/** Defines an election. Opens nothing. */
export function election(node: HoldfastNode, name: string, options: ElectionOptions): Election {
  requireNode(node)
  requireText('name of the election', name, 100)
  requireGiven(`options of the election "${name}"`, options)
  const { ttlMs } = options
  requireInteger(`ttlMs of the election "${name}"`, ttlMs, 100, 3_600_000)
  checkOptionNames(node, `the election "${name}"`, options, names)
  return node.part('election', name, options, () => electionPart(node, name, ttlMs))
}

function electionPart(node: HoldfastNode, name: string, ttlMs: number): Election & Part {
  const prefix = `election/${keysBelow(name)}`
  const part = observedPart<Leader | undefined, Followed<Leader | undefined>>(node, {
    subject: `election "${name}"`,
    unknown: undefined,
    open: () => followLeader(node, name, prefix),
  })
  return Object.assign(part, {
    lead(work: (right: Held) => unknown): Running {
      requireFunction(`work of the leader "${name}"`, work)
      return node.part('candidate', name, { work }, () =>
        candidate(node, { name, prefix, ttlMs, work }),
      )
    },
  })
}

/** Leaders register under their tokens, so the largest of those present is the latest. */
async function followLeader(
  node: HoldfastNode,
  name: string,
  prefix: string,
): Promise<Followed<Leader | undefined>> {
  const { runtime, observer } = node
  const registry = await node.port('registry')
  const known = membershipList({ prefix, read: leaderOf })
  const changes = subscribers()
  const first = desiredState(undefined)
  let leader: Leader | undefined
  const watch = watchedRegistry(runtime, registry, {
    prefix,
    report: { observer, task: `the watch of the election "${name}"` },
    heard(news) {
      for (const doubt of known.apply(news, 0)) observer.event(doubt, { service: name })
      const before = leader
      leader = known
        .present()
        .reduce<Leader | undefined>(
          (latest, one) => (latest && latest.token > one.token ? latest : one),
          undefined,
        )
      first.grant(first.version())
      if (leader?.token !== before?.token) changes.notify()
    },
  })
  return {
    state: () => leader,
    subscribe: changes.add,
    ready: first.granted,
    close() {
      first.close(new ClosedError(`the election "${name}" was stopped`))
      return watch.close()
    },
  }
}

function leaderOf(text: string, token: string): Leader | undefined {
  try {
    const { format, holder } = JSON.parse(text)
    if (format !== 1 || typeof holder !== 'string') return undefined
    return Object.freeze({ holder, token: BigInt(token) })
  } catch {
    return undefined
  }
}
