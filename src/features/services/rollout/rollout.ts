/**
 * Canary and blue-green release: gives a new release more and more of the users while it is healthy, and takes them back
 * when it is not. A rollout is a decision, so it ends one way and goes on in another process after a crash.
 *
 * Not promised: that all callers switch at one instant. Each follows within a second, if it can reach the store.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireInteger,
  requireList,
  requireNode,
  requireNumber,
  requireObject,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { Durable, End } from '../../../core/ports/durable.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { requireSegment } from '../discovery/service-entry.ts'
import { type Procedures, registeredName, requireService, type Service } from '../rpc/service.ts'
import type { Health } from './canary-analysis.ts'
import { rolloutPart } from './rollout-part.ts'

const names = optionNames<RolloutOptions>(
  { service: true, percents: true, everyMs: true, callsMin: true, healthy: true },
  { steps: 'percents', interval: 'everyMs' },
)

export interface RolloutOptions {
  /** A service, or the name of a `registration`. */
  readonly service: Service<Procedures> | string
  /**
   * The percentage of users at each step: 1 to 20 increasing values from 0.01, ending with 100. `[100]` is a blue-green
   * release.
   */
  readonly percents: readonly number[]
  /** The minimum duration of a step. 100 to 86_400_000. */
  readonly everyMs: number
  /**
   * The calls that each release needs before a step can pass. 20 to 1_000_000.
   * @defaultValue 200
   */
  readonly callsMin?: number
  /**
   * Returns whether the new release is good enough. It is called repeatedly, with both ends of a confidence interval,
   * and must be synchronous. The less tolerance it allows, the more calls a step needs.
   */
  readonly healthy: (next: Health, present: Health) => boolean
}

export type Rollout = Durable<{ readonly release: string }, End>

/**
 * Defines a canary or blue-green rollout, which shifts users to a new release in steps and rolls back if `healthy`
 * fails.
 *
 * Its state is stored, so any started node that defines it continues it after a crash. It does not start or stop
 * processes.
 *
 * @example
 * const canary = rollout(node, 'web', {
 *   service: 'web',
 *   percents: [1, 10, 50, 100],
 *   everyMs: 600_000,
 *   healthy: (next, present) => next.errorShare <= Math.min(present.errorShare, 0.02) + 0.01,
 * })
 * await node.start()
 * const { status } = await canary.run({ release: '2.4.0' }, { id: 'web-2.4.0' })
 */
export function rollout(node: HoldfastNode, name: string, options: RolloutOptions): Rollout {
  requireNode(node)
  requireSegment('name of the rollout', name)
  const subject = `of the rollout "${name}"`
  requireObject(`options ${subject}`, options, ['service', 'percents', 'everyMs', 'healthy'])
  const { service, percents, everyMs, callsMin = 200 } = options
  if (typeof service === 'string') requireSegment(`service ${subject}`, service)
  else requireService(service)
  requirePercents(`percents ${subject}`, percents)
  requireInteger(`everyMs ${subject}`, everyMs, 100, 86_400_000)
  requireInteger(`callsMin ${subject}`, callsMin, 20, 1_000_000)
  requireFunction(`healthy ${subject}`, options.healthy)

  // The promise of an async rule would count as a yes.
  function healthy(next: Health, present: Health): boolean {
    let result: boolean
    try {
      result = options.healthy(next, present)
    } catch (cause) {
      throw new InvalidArgumentError(`healthy ${subject} threw: ${errorMessage(cause)}`, { cause })
    }
    if (typeof result === 'boolean') return result
    catchRejection(result, () => {}) // the error below reports it
    throw new InvalidArgumentError(
      `healthy ${subject} returned ${shownValue(result)}; expected true or false`,
    )
  }

  checkOptionNames(node, `the rollout "${name}"`, options, names)
  const listedAs = typeof service === 'string' ? service : registeredName(service)
  const definition = { name, service: listedAs, percents, rules: { everyMs, callsMin, healthy } }
  return node.part('rollout', name, options, () => rolloutPart(node, definition)).verbs
}

function requirePercents(subject: string, percents: readonly number[]): void {
  requireList(subject, percents, 20)
  for (const percent of percents) requireNumber(`one of the ${subject}`, percent, 0.01, 100)
  const isRising = percents.every((percent, index) => percent > (percents[index - 1] ?? 0))
  if (isRising && percents.at(-1) === 100) return
  throw new InvalidArgumentError(
    `${subject} are [${percents.join(', ')}]; expected rising steps that end with 100`,
  )
}
