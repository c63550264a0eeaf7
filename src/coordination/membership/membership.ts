/**
 * Group membership: who is here. A detector decides who counts as alive; with `leased` it is the registry, so that all
 * see the same.
 *
 * Not promised: that a member is alive because the list says so. Never use it as a lock.
 */

import { InvalidArgumentError } from '../../errors.ts'
import { requireGiven, requireNode, requireText, shownValue } from '../../ports/arguments.ts'
import type { HoldfastNode, Observed, Part, Running } from '../../ports/node.ts'
import { reportKeptOptions } from '../../ports/options/kept-options.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { type Followed, observedPart } from '../../primitives/registration/observed-part.ts'
import { requireMetadata } from './metadata.ts'

const names = optionNames<MembershipOptions>({ detector: true })

export interface Member {
  /** The name of the process, stable over restarts. */
  readonly process: string
  /** `suspect`: nobody can say at present, because the member or the registry is out of reach. */
  readonly state: 'alive' | 'suspect'
  readonly metadata: Readonly<Record<string, string>>
}

/** The members by name. Who leaves or dies is no longer on the list. */
export interface Membership extends Observed<readonly Member[]> {
  /**
   * Makes this process a member, until it is stopped or dies. With `leased` it resolves when the others can see it,
   * with the other detectors when the news is on its way.
   * @param metadata for the others: at most 32 pairs, 4_096 characters together.
   */
  join(metadata?: Readonly<Record<string, string>>): Promise<Running>
}

/** How the living are told from the dead: `leased({ ttlMs })`, `swim()` or `phiAccrual()`. */
export interface Detector {
  /** For people. */
  readonly detector: string
  group(node: HoldfastNode, name: string): MemberGroup
}

/** A detector at work for one group. */
export interface MemberGroup {
  join(metadata: Member['metadata']): Promise<Running>
  /** Begins to follow who is there. */
  follow(): Promise<Followed<readonly Member[]>>
  /** This process leaves. */
  leave(drainMs: number): Promise<void>
}

export interface MembershipOptions {
  readonly detector: Detector
}

/** Defines the group; `join` makes this process a part of it. Others may only look. */
export function membership(
  node: HoldfastNode,
  name: string,
  options: MembershipOptions,
): Membership {
  requireNode(node)
  requireText('name of the membership', name, 100)
  requireGiven(`options of the membership "${name}"`, options)
  const { detector } = options
  if (typeof detector?.group !== 'function') {
    const shown = shownValue(detector)
    throw new InvalidArgumentError(
      `detector of the membership "${name}" is ${shown}; expected leased({ ttlMs: … }), swim() or phiAccrual()`,
    )
  }
  checkOptionNames(node, `the membership "${name}"`, options, names)
  reportKeptOptions(node, detector)
  return node.part('membership', name, options, () => membershipPart(node, name, detector))
}

function membershipPart(node: HoldfastNode, name: string, detector: Detector): Membership & Part {
  const group = detector.group(node, name)
  const part = observedPart<readonly Member[], Followed<readonly Member[]>>(node, {
    subject: `membership "${name}"`,
    unknown: [],
    open: group.follow,
  })
  const { stop } = part
  return Object.assign(part, {
    async join(metadata: Member['metadata'] = {}) {
      requireMetadata(`metadata of a member of "${name}"`, metadata)
      part.signal.throwIfAborted()
      return group.join(metadata)
    },
    async stop({ drainMs = 10_000 } = {}) {
      await Promise.all([group.leave(drainMs), stop()])
    },
  })
}
