/**
 * Live profiling: a CPU or heap profile of a running process, as a pprof file.
 *
 * Not promised: worker threads, and a process whose event loop never turns again, because that loop takes the request.
 */

import {
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
} from '../../options/arguments.ts'
import { checkOptionNames, optionNames } from '../../options/option-names.ts'
import type { HoldfastNode, Waiting } from '../../ports/node.ts'
import type { CallTree, ProfileKind } from './call-tree.ts'

export interface ProfileOptions extends Waiting {
  /**
   * `cpu` samples the main thread while it is not idle. `heap` samples what is allocated during the recording and still
   * alive at its end. Range: `cpu` or `heap`.
   */
  readonly kind: ProfileKind
  /**
   * The duration of the recording. Range: 10 to 300_000.
   * @defaultValue 10_000
   */
  readonly forMs?: number
}

/** Generous, because a process that needs profiling is often busy. */
const responseGraceMs = 30_000
const names = optionNames<ProfileOptions>(
  { kind: true, forMs: true, signal: true },
  { durationMs: 'forMs', duration: 'forMs' },
)

export function parseProfileMs(options: Pick<ProfileOptions, 'forMs'>): number {
  requireObject('options of the profile', options)
  const { forMs = 10_000 } = options
  requireInteger('forMs of the profile', forMs, 10, 300_000)
  return forMs
}

/**
 * Records a CPU or heap profile and returns it as a gzipped pprof file. To profile another process of the namespace,
 * both must have called `inspectable(node)`.
 * @throws {UnavailableError} if the process cannot be reached.
 * @throws {LimitExceededError} if it is already recording a profile of this kind.
 *
 * @example
 * const pprof = await profile(node, 'order-1', { kind: 'cpu', forMs: 10_000 })
 */
export async function profile(
  node: HoldfastNode,
  process: string,
  options: ProfileOptions,
): Promise<Uint8Array> {
  requireNode(node)
  checkOptionNames(node, 'profile()', options, names)
  const forMs = parseProfileMs(options)
  const { kind, signal } = options
  requireOneOf('kind of the profile', kind, ['cpu', 'heap'])
  const waiting = { timeoutMs: forMs + responseGraceMs, ...(signal && { signal }) }
  const tree = await node.ask(process, `profile/${kind}`, { forMs }, waiting)
  const { pprofOf } = await import('./pprof.ts')
  return pprofOf(tree as CallTree)
}
