/**
 * Queues, jobs and workflows as providers. They are defined on the node of each application, so applications share nothing.
 */
import type { DynamicModule, FactoryProvider, Provider } from '@nestjs/common'
import { ConfigurationError } from '../../core/errors/errors.ts'
import { requireFunction, requireObject } from '../../core/options/arguments.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { job } from '../../features/jobs/job/job.ts'
import type { Job, JobOptions } from '../../features/jobs/job/types.ts'
import type { ScheduleEntry, SchedulesOptions } from '../../features/jobs/schedules/types.ts'
import type { WorkflowOptions } from '../../features/jobs/workflow/types.ts'
import { workflow } from '../../features/jobs/workflow/workflow.ts'
import { type Queue, type QueueOptions, queue } from '../../features/messaging/queue/queue.ts'
import { type FeatureKind, getWorkflowToken, tokenOf } from './tokens.ts'

/** A name, or a name with the options of the feature. */
export type Registration<Options> = string | (Options & { readonly name: string })

export type QueueRegistration = Registration<QueueOptions<unknown>>
export type JobRegistration = Registration<JobOptions<unknown, unknown, unknown>>
export type WorkflowRegistration = Registration<WorkflowOptions>

/** A name whose options come from a factory. Options beside the factory apply too; the `version` of a workflow must be there. */
export type AsyncRegistration<Options> = Partial<Options> & {
  readonly name: string
  readonly imports?: DynamicModule['imports']
  readonly inject?: FactoryProvider['inject']
  /** Gets the providers of `inject`. */
  readonly useFactory: (...injected: never[]) => Options | Promise<Options>
}

export interface SchedulesRegistration extends Omit<SchedulesOptions<unknown>, 'to'> {
  readonly name: string
  /** The name of a registered job or workflow. */
  readonly to: string
  /** Schedules to `set` at each start, by key. One that you remove from here stays until you `delete` it. */
  readonly entries?: Readonly<Record<string, ScheduleEntry<unknown>>>
}

type Target = SchedulesOptions<unknown>['to']

export type Process = (...values: unknown[]) => Promise<undefined>

/** One version of a workflow. It is defined before its processor exists, so that the processor can inject it. */
export interface WorkflowSlot {
  readonly name: string
  readonly version: number
  readonly run: Process
  process?: Process
  workflow?: Target
}

export const featuresToken: symbol = Symbol.for('holdfast.features')

/** What one application has registered. */
export class Features {
  readonly queues: Map<string, Queue<unknown>> = new Map()
  readonly jobs: Map<string, Job<unknown>> = new Map()
  /** By the token of the version. */
  readonly workflows: Map<string, WorkflowSlot> = new Map()
  readonly schedules: SchedulesRegistration[] = []
  readonly node: HoldfastNode

  constructor(node: HoldfastNode) {
    this.node = node
  }

  define(kind: FeatureKind, name: string, options: object): unknown {
    if (kind === 'queue') return this.queues.set(name, queue(this.node, name, options)).get(name)
    if (kind === 'job') return this.jobs.set(name, job(this.node, name, options)).get(name)
    const { version = 1 } = options as WorkflowOptions
    const token = getWorkflowToken(name, version)
    const slot: WorkflowSlot = this.workflows.get(token) ?? {
      name,
      version,
      run(...values) {
        if (slot.process !== undefined) return slot.process(...values)
        throw new ConfigurationError(
          `workflow "${name}" ran before its processor was found; let HoldfastModule start the node`,
        )
      },
    }
    this.workflows.set(token, slot)
    slot.workflow = workflow(this.node, name, options, slot.run)
    return slot.workflow
  }

  newestWorkflow(name: string): Target | undefined {
    const versions = [...this.workflows.values()].filter((slot) => slot.name === name)
    return versions.sort((one, other) => other.version - one.version)[0]?.workflow
  }
}

class HoldfastFeatureModule {}

export function featureModule(
  kind: FeatureKind,
  registrations: readonly (Registration<object> | AsyncRegistration<object>)[],
): DynamicModule {
  const providers = new Map<string, Provider>()
  const newest = new Map<string, number>()
  const imported: NonNullable<DynamicModule['imports']> = []
  for (const registration of registrations) {
    if (typeof registration !== 'string') requireObject(`registration of a ${kind}`, registration)
    const normalized = typeof registration === 'string' ? { name: registration } : registration
    const {
      name,
      imports = [],
      inject = [],
      useFactory,
      ...options
    } = normalized as Partial<AsyncRegistration<object>> & { readonly name: string }
    const { version = 1 } = options as WorkflowOptions
    const token = tokenOf(kind, name)
    const provide = kind === 'workflow' ? getWorkflowToken(name, version) : token
    if (useFactory !== undefined) requireFunction(`useFactory of ${kind} "${name}"`, useFactory)
    imported.push(...imports)
    providers.set(provide, {
      provide,
      inject: [featuresToken, ...inject],
      async useFactory(features: Features, ...injected: never[]) {
        const factoryOptions = useFactory === undefined ? {} : await useFactory(...injected)
        requireFactoryOptions(kind, name, version, factoryOptions)
        // A factory's `version: undefined` must not erase the registered one.
        const registered = 'version' in options && kind === 'workflow' && { version }
        return features.define(kind, name, { ...options, ...factoryOptions, ...registered })
      },
    })
    if (kind !== 'workflow' || version < (newest.get(name) ?? 0)) continue
    newest.set(name, version)
    providers.set(token, { provide: token, useExisting: provide })
  }
  return {
    module: HoldfastFeatureModule,
    imports: imported,
    providers: [...providers.values()],
    exports: [...providers.keys()],
  }
}

/** The version of a workflow is part of its token, which exists before the factory runs. */
function requireFactoryOptions(
  kind: FeatureKind,
  name: string,
  version: number,
  factoryOptions: WorkflowOptions,
): void {
  requireObject(`what useFactory of ${kind} "${name}" returns`, factoryOptions)
  if (kind !== 'workflow' || (factoryOptions.version ?? version) === version) return
  throw new ConfigurationError(
    `useFactory of workflow "${name}" returns a version; expected it beside the name`,
  )
}
