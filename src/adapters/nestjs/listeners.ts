/**
 * Methods that listen to a job: to the workers of this process, or to the changes that any process makes.
 */

import { errorFields } from '../../core/errors/describe-error.ts'
import { ConfigurationError } from '../../core/errors/errors.ts'
import { requireOneOf, requireOptions, requireText } from '../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../core/options/option-names.ts'
import type { Job, JobEvents } from '../../features/jobs/job/types.ts'
import { getJobToken } from './tokens.ts'
import { type MarkedMethod, markMethod } from './worker-decorators.ts'

type EventName = keyof JobEvents<unknown, unknown>

const events: readonly EventName[] = [
  'started',
  'completed',
  'attemptFailed',
  'failed',
  'leaseLost',
]

const names = optionNames<{ job: string }>({ job: true })

/**
 * Makes the method a listener of a job's `on`. It receives one of `JobEvents` from the workers of this process.
 * @param options `job` is a registered name. It defaults to that of the class's `@Processor`.
 */
export function OnWorkerEvent(
  event: EventName,
  options: { readonly job?: string } = {},
): MethodDecorator {
  requireOneOf('event of OnWorkerEvent', event, events)
  requireOptions('options of OnWorkerEvent', options)
  requireKnownOptions('OnWorkerEvent', options, names)
  if (options.job !== undefined) requireText('job of OnWorkerEvent', options.job, 200)
  return markMethod((method) => {
    const { application, subject, call, processorName } = method
    const name = options.job ?? processorName
    if (name === undefined) {
      throw new ConfigurationError(
        `${subject} listens to no job; put it in a @Processor, or write @OnWorkerEvent("${event}", { job })`,
      )
    }
    method.drainBeforeDestroy()
    findJob(method, name)?.on(event, (payload) => application.track(async () => call(payload)))
  })
}

/**
 * Calls the method with each `JobChange` of a job's `watchAll`, one at a time. These report the progress and the end of its
 * jobs, in whichever process they run. Every replica receives all changes from its start on.
 */
export function OnJobChange(name: string): MethodDecorator {
  requireText('name of the job of OnJobChange', name, 200)
  return markMethod((method) => {
    const { application, subject, call } = method
    const { node, drained } = application
    const changes = findJob(method, name)?.watchAll({ signal: drained })
    if (changes === undefined) return
    method.drainBeforeDestroy()
    node.runtime.tasks.spawn(`the listener ${subject}`, async () => {
      for await (const change of changes) {
        await application
          .track(async () => call(change))
          .catch((error: unknown) =>
            node.observer.event('listenerFailed', { event: subject, ...errorFields(error) }),
          )
      }
    })
  })
}

/** @returns `undefined` if a test has replaced it with a mock. */
function findJob({ application, subject }: MarkedMethod, name: string): Job<unknown> | undefined {
  if (application.tokens.has(getJobToken(name))) return application.features.jobs.get(name)
  throw new ConfigurationError(
    `${subject} listens to "${name}", which is no registered job; import HoldfastModule.registerJob with that name. Queues and workflows have no such events`,
  )
}
