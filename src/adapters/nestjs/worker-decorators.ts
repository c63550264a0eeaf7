/**
 * Decorators for methods that run by themselves: queue consumers and cron jobs. A decorator only marks its method.
 * `HoldfastModule` finds the marks and starts the work.
 */
import { type ScheduleOptions, schedule } from '../../compute/schedule/schedule.ts'
import { ConfigurationError } from '../../errors.ts'
import type { ConsumeOptions } from '../../messaging/queue/consume-options.ts'
import type { Queue } from '../../messaging/queue/queue.ts'
import {
  requireFunction,
  requireGiven,
  requireOptions,
  requireText,
} from '../../ports/arguments.ts'
import type { HoldfastNode, Running } from '../../ports/node.ts'

export const workerMark: string = 'holdfast:worker'

export type Worker = (
  method: (...values: unknown[]) => Promise<undefined>,
  application: { readonly node: HoldfastNode; readonly runsCronJobs: boolean },
) => Running | undefined

export type RunOnceOptions = Omit<ScheduleOptions, 'cron' | 'timeZone' | 'run'>

/** Makes the method the handler of `queue.consume`. Its provider must be a singleton. */
export function Consume<Payload>(
  queue: Queue<Payload, never>,
  options: ConsumeOptions,
): MethodDecorator {
  requireFunction('consume of the queue', queue?.consume)
  requireGiven('options of Consume', options)
  return marking((method) => queue.consume(method, options))
}

/**
 * Runs a cron job on only one replica. Put it above `@Cron(…)` of `@nestjs/schedule`. The job becomes a `schedule` of this
 * name and leaves the `SchedulerRegistry`. The method gets `{ due, id, signal }`. If its replica crashes, another runs it
 * again with the same id. As in NestJS, `missed` defaults to `skip`.
 */
export function RunOnce(name: string, options?: RunOnceOptions): MethodDecorator {
  requireText('name of the schedule', name, 100)
  requireOptions('options of RunOnce', options)
  return (target, key, descriptor) => {
    const method = Object(descriptor.value)
    const given = Reflect.getMetadata('SCHEDULE_CRON_OPTIONS', method) ?? {}
    const { cronTime: cron, timeZone = Intl.DateTimeFormat().resolvedOptions().timeZone } = given
    if (typeof cron !== 'string' || given.utcOffset !== undefined || given.initialDelay) {
      throw new ConfigurationError(
        `@RunOnce("${name}") expects @Cron below it, with a cron expression and without utcOffset and initialDelay`,
      )
    }
    Reflect.deleteMetadata('SCHEDULER_TYPE', method)
    const worker: Worker = (run, { node, runsCronJobs }) =>
      runsCronJobs && !given.disabled
        ? schedule(node, name, { missed: 'skip', ...options, cron, timeZone, run })
        : undefined
    marking(worker)(target, key, descriptor)
  }
}

function marking(worker: Worker): MethodDecorator {
  return (_target, _key, { value }) => {
    const earlier = Reflect.getMetadata(workerMark, Object(value)) ?? []
    Reflect.defineMetadata(workerMark, [...earlier, worker], Object(value))
  }
}
