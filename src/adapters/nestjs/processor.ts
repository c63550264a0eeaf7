/**
 * `@Processor`: a provider whose method `process` handles a queue, a job or a workflow.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import { requireObject, requireOptions, requireText } from '../../core/options/arguments.ts'
import type { Running } from '../../core/ports/node.ts'
import { processWide } from '../../core/runtime/modules/process-wide.ts'
import type { JobWorker } from '../../features/jobs/core/worker/worker.ts'
import type { JobConsumeOptions, JobHandler } from '../../features/jobs/job/types.ts'
import type { AnySignals, Flow } from '../../features/jobs/workflow/flow-types.ts'
import type { ConsumeOptions } from '../../features/messaging/queue/consume-options.ts'
import type { Handler } from '../../features/messaging/queue/handler.ts'
import { load } from './packages.ts'

export const processorMark: string = 'holdfast:processor'

/** The options of `consume` for a queue or job, where `concurrency` defaults to 1. For a workflow, the version that it runs. */
export type ProcessorOptions<Input = unknown> =
  | Partial<ConsumeOptions>
  | JobConsumeOptions<Input>
  | {
      /** Only for a workflow: the version that this processor runs. */
      readonly version: number
    }

/** Options, or a function that gets the provider after its `onModuleInit`, and so can use what that has injected. */
export type ProvidedOptions<Provider, Input = unknown> =
  ProcessorOptions<Input> | ((provider: Provider) => ProcessorOptions<Input>)

export interface ProcessorMark {
  readonly name: string
  readonly options: ProvidedOptions<never, never>
}

export function resolveOptions(
  subject: string,
  provided: ProcessorMark['options'],
  provider: unknown,
): ProcessorOptions {
  const options = typeof provided === 'function' ? provided(provider as never) : provided
  requireObject(`options of ${subject}`, options)
  if (!('then' in options)) return options as ProcessorOptions
  throw new ConfigurationError(
    `options of ${subject} are a promise; expected an object. Load them in onModuleInit`,
  )
}

/** The worker of each processor instance. */
export const hostedWorkers: WeakMap<object, Running> = processWide(
  'nestjs.workers',
  () => new WeakMap(),
)

/** A base class for the singleton processor of a job that needs its worker, as to call `resize`. */
export abstract class WorkerHost {
  /** @throws {ConfigurationError} the application has not started, or runs no worker for this processor. */
  get worker(): JobWorker {
    const worker = hostedWorkers.get(this)
    if (worker !== undefined && 'resize' in worker) return worker as JobWorker
    throw new ConfigurationError(
      `${this.constructor.name} has no worker; expected the singleton @Processor of a job, in an application that has started and runs workers`,
    )
  }
}

/** The processor of a queue. */
export interface QueueProcessor<Payload> {
  readonly process: Handler<Payload>
}

/** The processor of a job. */
export interface JobProcessor<Payload, Result = unknown> {
  readonly process: JobHandler<Payload, Result>
}

/** The processor of a workflow. Use injected providers only inside steps, because the code around them is replayed. */
export interface WorkflowProcessor<
  Input,
  Result = unknown,
  Signals = AnySignals,
  Requests = AnySignals,
> {
  readonly process: (input: Input, flow: Flow<Signals, Requests>) => Promise<Result> | Result
}

/**
 * Makes a provider the processor of the queue, job or workflow that is registered under this name. A request-scoped
 * provider is created again for each call.
 */
export function Processor<Provider = never, Input = unknown>(
  name: string,
  options: ProvidedOptions<Provider, Input> = {},
): ClassDecorator {
  requireText('name of the processor', name, 200)
  if (typeof options !== 'function') requireOptions(`options of the processor "${name}"`, options)
  const { Injectable } = load('@nestjs/common')
  return (target) => {
    // Otherwise the scope that an earlier `@Injectable` has set would be lost.
    if (!Reflect.hasOwnMetadata('__injectable__', target)) Injectable()(target)
    Reflect.defineMetadata(processorMark, { name, options } satisfies ProcessorMark, target)
  }
}
