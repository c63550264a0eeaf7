/**
 * The validated arguments of `consume`, which all attempts of one worker share.
 */

import type { Deadlines } from '../../../core/runtime/lifecycle/deadlines.ts'
import type { InputConfig } from './context.ts'
import type { HandlerThreads } from './threads.ts'
import type { JobConsumeOptions, JobEvents, JobHandler } from './types.ts'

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
  extends InputConfig,
    Required<Pick<JobConsumeOptions, 'attemptsMax' | 'backoff'>> {
  readonly handler: JobHandler<unknown, unknown> | HandlerThreads
  readonly spanName: string
  readonly events: JobEmitter
  readonly crashesMax: number | undefined
  readonly timeoutMs: number | undefined
  readonly timeouts: Deadlines
}
