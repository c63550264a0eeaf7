/**
 * Decorators for methods that run by themselves: consumers and cron jobs. A decorator only marks its method.
 * `HoldfastModule` finds the marks and starts the work.
 */

import { ConfigurationError } from '../../core/errors/errors.ts'
import { requireFunction, requireOptions, requireText } from '../../core/options/arguments.ts'
import type { Running } from '../../core/ports/node.ts'
import type { JobWorker } from '../../features/jobs/core/worker/worker.ts'
import type { JobConsumeOptions } from '../../features/jobs/job/types.ts'
import { type ScheduleOptions, schedule } from '../../features/jobs/schedule/schedule.ts'
import type { ConsumeOptions } from '../../features/messaging/queue/consume-options.ts'
import type { Queue } from '../../features/messaging/queue/queue.ts'
import type { Application } from './application.ts'
import type { Process } from './features.ts'
import { addHandler } from './handlers.ts'
import { type ProcessorMark, type ProvidedOptions, resolveOptions } from './processor.ts'

export const workerMark: string = 'holdfast:worker'

export interface MarkedMethod {
  readonly application: Application
  /** `Class.method` */
  readonly subject: string
  readonly instance: object
  /** The name in the `@Processor` of its class. */
  readonly processorName: string | undefined
  readonly call: Process
  /** Makes the provider's `onModuleDestroy` wait for the drain. Older decorators do not, because that hook may be what ends their work. */
  drainBeforeDestroy(): void
}

/** Defines on the application what the method does. */
export type MethodMark = (method: MarkedMethod) => void

export type RunOnceOptions = Omit<ScheduleOptions, 'cron' | 'timeZone' | 'run'>

/** Makes the method the handler of `queue.consume`. Its provider must be a singleton. */
export function Consume<Payload>(
  queue: Queue<Payload, never>,
  options?: Partial<ConsumeOptions>,
): MethodDecorator
/** Makes the method the handler of a job that you have defined outside NestJS. */
export function Consume<Input>(
  job: { consume(handler: never, options?: JobConsumeOptions<Input>): JobWorker },
  options?: JobConsumeOptions<Input>,
): MethodDecorator
/** Makes the method the handler of a registered queue, job or workflow, as `@Processor` does for a class. */
export function Consume<Provider = never, Input = unknown>(
  name: string,
  options?: ProvidedOptions<Provider, Input>,
): MethodDecorator
/** Takes a queue, a job or a name. The compiler reports mistakes against this last signature. */
export function Consume<Source>(
  source: Source extends { consume(handler: never, options: never): Running } ? Source : string,
  options?: Source extends { consume(handler: never, options: infer Options): Running }
    ? Options & ProcessorMark['options']
    : ProvidedOptions<never, unknown>,
): MethodDecorator
export function Consume(
  source: string | { consume(handler: never, options: never): Running },
  options?: ProcessorMark['options'],
): MethodDecorator {
  if (typeof source === 'string') {
    requireText('name of Consume', source, 200)
    return markMethod(({ application, subject: method, instance, call, drainBeforeDestroy }) => {
      drainBeforeDestroy()
      const subject = `@Consume("${source}") of ${method}`
      const resolved = resolveOptions(subject, options ?? {}, instance)
      addHandler(application, { subject, name: source, options: resolved, process: call })
    })
  }
  requireFunction('consume of the queue', source?.consume)
  if (!('begin' in source)) requireOptions('options of Consume', options)
  return markMethod(({ application: { runsWorkers, workers }, call }) => {
    if (runsWorkers) workers.push(source.consume(call as never, options as never))
  })
}

/**
 * Runs a cron job on only one replica. Put it above `@Cron(…)` of `@nestjs/schedule`. The job becomes a `schedule` of this
 * name and leaves the `SchedulerRegistry`. The method gets `{ due, id, signal }`. If its replica crashes, another runs it
 * again with the same id. A run that was missed while no replica ran is made up once.
 */
export function RunOnce(name: string, options?: RunOnceOptions): MethodDecorator {
  requireText('name of the schedule', name, 100)
  requireOptions('options of RunOnce', options)
  return (target, key, descriptor) => {
    const method = Object(descriptor.value)
    const cronOptions = Reflect.getMetadata('SCHEDULE_CRON_OPTIONS', method) ?? {}
    const { cronTime: cron, timeZone = Intl.DateTimeFormat().resolvedOptions().timeZone } =
      cronOptions
    if (
      typeof cron !== 'string' ||
      cronOptions.utcOffset !== undefined ||
      cronOptions.initialDelay
    ) {
      throw new ConfigurationError(
        `@RunOnce("${name}") expects @Cron below it, with a cron expression and without utcOffset and initialDelay`,
      )
    }
    Reflect.deleteMetadata('SCHEDULER_TYPE', method)
    const worker: MethodMark = ({ application: { node, runsCronJobs, workers }, call: run }) => {
      if (runsCronJobs && !cronOptions.disabled)
        workers.push(schedule(node, name, { ...options, cron, timeZone, run }))
    }
    markMethod(worker)(target, key, descriptor)
  }
}

export function markMethod(worker: MethodMark): MethodDecorator {
  return (_target, _key, { value }) => {
    const earlier = Reflect.getMetadata(workerMark, Object(value)) ?? []
    Reflect.defineMetadata(workerMark, [...earlier, worker], Object(value))
  }
}
