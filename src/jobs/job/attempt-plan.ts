/**
 * What all attempts of one worker share, and how they read a job's input.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import { isHoldfastError, type Outcome, outcomeOf, SchemaMismatchError } from '../../errors.ts'
import type { Deadlines } from '../../runtime/lifecycle/deadlines.ts'
import type { Claim, JobClient } from '../core/internal-types.ts'
import { versionOf } from '../core/values.ts'
import type { HandlerThreads } from './threads.ts'
import type { JobConsumeOptions, JobEvents, JobHandler, JobOptions } from './types.ts'

type Events = JobEvents<unknown, unknown>

export interface JobEmitter {
  on(name: keyof Events, listener: (event: never) => unknown): () => void
  /**
   * Never throws.
   * @param make builds the event, and is called only if there is a listener.
   */
  emit<Name extends keyof Events>(name: Name, make: () => Events[Name]): void
}

export interface ConsumerConfig
  extends Required<Pick<JobConsumeOptions, 'attemptsMax' | 'backoff'>> {
  readonly core: JobClient
  readonly definition: JobOptions<unknown>
  readonly upgrades: ReadonlyMap<number, (old: unknown) => unknown>
  readonly handler: JobHandler<unknown, unknown> | HandlerThreads
  readonly spanName: string
  readonly events: JobEmitter
  readonly crashesMax: number | undefined
  readonly timeoutMs: number | undefined
  readonly timeouts: Deadlines
}

/** The decoded input, a reason to leave the job to another process, or an error that fails the job. */
export type InputResult =
  | { input: unknown }
  | { skipReason: string; version?: number }
  | { error: unknown; final: Outcome }

export function readInput(
  { core, definition, upgrades }: ConsumerConfig,
  claim: Claim,
): InputResult {
  const version = versionOf(claim.meta)
  const upgrade =
    version === (definition.version ?? 1) ? (input: unknown) => input : upgrades.get(version)
  if (upgrade === undefined)
    return { skipReason: `this process does not know version ${version}`, version }
  try {
    return { input: upgrade(core.values.decodeInput(claim.job)) }
  } catch (cause) {
    if (outcomeOf(cause) === 'not-applied') return { skipReason: errorMessage(cause) }
    const message = `input of ${core.subject} cannot be read: ${errorMessage(cause)}`
    return {
      error: isHoldfastError(cause) ? cause : new SchemaMismatchError(message, { cause }),
      final: 'invalid',
    }
  }
}
