/**
 * Group membership. A failure detector decides which members are alive. The list can be stale, so never use it as a lock.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireNode,
  requireObject,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Observed, Part, Running } from '../../../core/ports/node.ts'
import {
  observedPart,
  type StateSource,
} from '../../../core/primitives/registration/observed-part.ts'
import { requireMetadata } from './metadata.ts'

const names = optionNames<MembershipOptions>({ detector: true })

export interface Member {
  /** The `process` option of the member's node. Of two live members with one name, the older gets a suffix. */
  readonly process: string
  /** `suspect` means that the member or the registry is not responding. */
  readonly state: 'alive' | 'suspect'
  readonly metadata: Readonly<Record<string, string>>
}

/** The members, sorted by process name. A member that leaves or crashes is removed. */
export interface Membership extends Observed<readonly Member[]> {
  /**
   * Adds this process to the group until it stops or crashes. With `leased` it resolves when the registry has the
   * member; with the other detectors, when the announcement has begun.
   * @param metadata for the other processes: at most 32 pairs of strings, 4_096 characters in total.
   */
  join(metadata?: Readonly<Record<string, string>>): Promise<Running>
}

/** A failure detector: `leased({ ttlMs })`, `swim()` or `phiAccrual()`. */
export interface Detector {
  /** The detector's name, for display. */
  readonly detector: string
  /** Opens the group of this name. `membership` calls it. */
  group(node: HoldfastNode, name: string): MemberGroup
}

/** A failure detector that runs for one group. */
export interface MemberGroup {
  /** Makes this process a member until the result is stopped. */
  join(metadata: Member['metadata']): Promise<Running>
  /** Starts watching the list of members. */
  follow(): Promise<StateSource<readonly Member[]>>
  /** Removes this process from the group. */
  leave(drainMs: number): Promise<void>
}

export interface MembershipOptions {
  /** Decides which members are alive. All processes of a group need the same kind. */
  readonly detector: Detector
}

/**
 * Defines a group membership, which lists the processes that have joined and are alive. A process can watch without
 * joining.
 *
 * The list can be stale, so do not use it as a lock.
 *
 * @example
 * const workers = membership(node, 'workers', { detector: leased({ ttlMs: 10_000 }) })
 * await node.start()
 * await workers.join({ zone: 'eu-1' })
 * for await (const members of workers.watch()) console.log(members.length)
 */
export function membership(
  node: HoldfastNode,
  name: string,
  options: MembershipOptions,
): Membership {
  requireNode(node)
  requireText('name of the membership', name, 100)
  requireObject(`options of the membership "${name}"`, options, ['detector'])
  const { detector } = options
  if (typeof detector?.group !== 'function') {
    const shown = shownValue(detector)
    throw new InvalidArgumentError(
      `detector of the membership "${name}" is ${shown}; expected leased({ ttlMs: … }), swim() or phiAccrual()`,
    )
  }
  checkOptionNames(node, `the membership "${name}"`, options, names)
  return node.part('membership', name, options, () => createMembership(node, name, detector))
}

function createMembership(node: HoldfastNode, name: string, detector: Detector): Membership & Part {
  const group = detector.group(node, name)
  const part = observedPart<readonly Member[], StateSource<readonly Member[]>>(node, {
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
