/**
 * Live profiling: a CPU or heap profile of a running process, as a pprof file.
 *
 * Not promised: worker threads, and a process whose event loop never turns again, because that loop takes the request.
 */

import { requireGiven, requireInteger, requireNode, requireOneOf } from '../../ports/arguments.ts'
import type { HoldfastNode, Waiting } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import type { CallTree, ProfileKind } from './call-tree.ts'

export interface ProfileOptions extends Waiting {
  /** `cpu`: where the main thread is while it is not idle. `heap`: what is allocated meanwhile and still alive at the end. */
  readonly kind: ProfileKind
  /** 10 to 300_000. Default 10_000. */
  readonly forMs?: number
}

/** Those who are profiled are often busy. */
const answerWithinMs = 30_000
const names = optionNames<ProfileOptions>(
  { kind: true, forMs: true, signal: true },
  { durationMs: 'forMs', duration: 'forMs' },
)

export function durationOf(options: Pick<ProfileOptions, 'forMs'>): number {
  requireGiven('options of the profile', options)
  const { forMs = 10_000 } = options
  requireInteger('forMs of the profile', forMs, 10, 300_000)
  return forMs
}

/**
 * Profiles this process, or another of the namespace if both have called `inspectable(node)`.
 * @throws {UnavailableError} no such process can be reached.
 * @throws {LimitExceededError} it records a profile of this kind already.
 */
export async function profile(
  node: HoldfastNode,
  process: string,
  options: ProfileOptions,
): Promise<Uint8Array> {
  requireNode(node)
  checkOptionNames(node, 'profile()', options, names)
  const forMs = durationOf(options)
  const { kind, signal } = options
  requireOneOf('kind of the profile', kind, ['cpu', 'heap'])
  const waiting = { timeoutMs: forMs + answerWithinMs, ...(signal && { signal }) }
  const tree = await node.ask(process, `profile/${kind}`, { forMs }, waiting)
  const { pprofOf } = await import('./pprof.ts')
  return pprofOf(tree as CallTree)
}
