/**
 * Durable workflows: async functions whose steps are stored, so that another process can replay them after a crash, a deploy or
 * a long wait. A run is a job whose journal holds its history.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireHandler,
  requireInteger,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import type { LastResort } from '../../../core/options/last-overload.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import {
  requireSchema,
  type Schema,
  type SchemaInput,
  type SchemaOutput,
} from '../../../core/values/schema.ts'
import { createJobClient } from '../core/job-client.ts'
import {
  checkSharedOptions,
  durationMaxMs,
  refuseQuotas,
  requireJobName,
  sharedAliases,
  sharedOptionNames,
} from '../core/options.ts'
import { createProducer } from '../core/producer.ts'
import { createWorker } from '../core/worker/worker.ts'
import { createWorkflowMethods } from './client/methods.ts'
import type { Definition, WorkflowVersions } from './definition.ts'
import type { AnySignals, Flow, StepResult } from './flow-types.ts'
import { loadRunner } from './load-runner.ts'
import { nameLengthMax } from './replay/call-plans.ts'
import type {
  ReceivedSignals,
  SentSignals,
  SignalSchemas,
  Workflow,
  WorkflowOptions,
} from './types.ts'
import type { Runner } from './worker/runner.ts'

const names = optionNames<WorkflowOptions>(
  {
    ...sharedOptionNames,
    version: true,
    schema: true,
    signals: true,
    requests: true,
    timeoutMs: true,
    concurrency: true,
    ttlMs: true,
  },
  { ...sharedAliases, input: 'schema' },
)

type Common<Requests> = Omit<WorkflowOptions, 'schema' | 'signals' | 'requests'> & {
  readonly requests?: Requests
}

/** What `flow.continueAsNew` takes. */
type NextInput<Given> = NoInfer<SchemaOutput<Given> | SchemaInput<Given>>

/** Without schemas, an annotation of `flow` types the requests. */
type SentRequests<RequestSchemas, Requests> = string extends keyof RequestSchemas
  ? Requests
  : SentSignals<RequestSchemas>

/**
 * Defines a durable workflow: an async function whose steps are stored. After a crash it runs again, and finished steps return
 * their stored results. Code outside steps must be deterministic.
 *
 * @example
 * const checkout = workflow(node, 'checkout', async (order: Order, flow) => {
 *   await flow.step('reserve', ({ id }) => reserve(order, id), { compensate: (_, { id }) => release(order, id) })
 *   const approval = await flow.waitForSignal('approved', { timeoutMs: 3 * 86_400_000 })
 *   if (approval === undefined) return refuse('not approved in time')
 *   return flow.step('charge', ({ id }) => charge(order, id))
 * })
 * await checkout.begin(order, { id: order.id })
 */
export function workflow<
  Given extends Schema<unknown>,
  Schemas extends SignalSchemas,
  Returned,
  RequestSchemas extends SignalSchemas = SignalSchemas,
  Requests = ReceivedSignals<RequestSchemas>,
>(
  node: HoldfastNode,
  name: string,
  options: Common<RequestSchemas> & { readonly schema: Given; readonly signals: Schemas },
  run: (
    input: SchemaOutput<Given>,
    flow: Flow<ReceivedSignals<Schemas>, Requests, NextInput<Given>>,
  ) => Returned,
): Workflow<
  SchemaInput<Given>,
  StepResult<Returned>,
  SentSignals<Schemas>,
  SentRequests<RequestSchemas, Requests>
>
/** Defines a durable workflow whose input has a schema. Annotate `flow` as `Flow<{ approved: Approval }>` to type its signals. */
export function workflow<
  Given extends Schema<unknown>,
  Returned,
  Signals = AnySignals,
  RequestSchemas extends SignalSchemas = SignalSchemas,
  Requests = ReceivedSignals<RequestSchemas>,
>(
  node: HoldfastNode,
  name: string,
  options: Common<RequestSchemas> & { readonly schema: Given; readonly signals?: never },
  run: (input: SchemaOutput<Given>, flow: Flow<Signals, Requests, NextInput<Given>>) => Returned,
): Workflow<
  SchemaInput<Given>,
  StepResult<Returned>,
  Signals,
  SentRequests<RequestSchemas, Requests>
>
/** Defines a durable workflow whose signals have schemas. */
export function workflow<
  Input,
  Schemas extends SignalSchemas,
  Returned,
  RequestSchemas extends SignalSchemas = SignalSchemas,
  Requests = ReceivedSignals<RequestSchemas>,
>(
  node: HoldfastNode,
  name: string,
  options: Common<RequestSchemas> & { readonly schema?: never; readonly signals: Schemas },
  run: (input: Input, flow: Flow<ReceivedSignals<Schemas>, Requests, NoInfer<Input>>) => Returned,
): Workflow<
  Input,
  StepResult<Returned>,
  SentSignals<Schemas>,
  SentRequests<RequestSchemas, Requests>
>
/** Defines a durable workflow with the default options. Annotate `flow` as `Flow<{ approved: Approval }>` to type its signals. */
export function workflow<
  Input,
  Returned,
  Signals = AnySignals,
  Requests = ReceivedSignals<SignalSchemas>,
>(
  node: HoldfastNode,
  name: string,
  run: (input: Input, flow: Flow<Signals, Requests, NoInfer<Input>>) => Returned,
): Workflow<Input, StepResult<Returned>, Signals, Requests>
/** Defines a durable workflow without schemas. Annotate `flow` as `Flow<{ approved: Approval }>` to type its signals. */
export function workflow<
  Input,
  Returned,
  Signals = AnySignals,
  RequestSchemas extends SignalSchemas = SignalSchemas,
  Requests = ReceivedSignals<RequestSchemas>,
>(
  node: HoldfastNode,
  name: string,
  options: Common<RequestSchemas> & { readonly schema?: never; readonly signals?: never },
  run: (input: Input, flow: Flow<Signals, Requests, NoInfer<Input>>) => Returned,
): Workflow<Input, StepResult<Returned>, Signals, SentRequests<RequestSchemas, Requests>>
/** Defines a durable workflow with any of its options. The compiler reports mistakes against this last signature. */
export function workflow<
  Input,
  Returned,
  Signals = AnySignals,
  RequestSchemas extends SignalSchemas = SignalSchemas,
  Requests = ReceivedSignals<RequestSchemas>,
>(
  node: LastResort<HoldfastNode>,
  name: string,
  options: Common<RequestSchemas> & {
    readonly schema?: Schema<Input>
    readonly signals?: { readonly [Name in keyof Signals]: Schema<Signals[Name]> }
  },
  run: (input: Input, flow: Flow<Signals, Requests, NoInfer<Input>>) => Returned,
): Workflow<Input, StepResult<Returned>, Signals, SentRequests<RequestSchemas, Requests>>
export function workflow(
  node: HoldfastNode,
  name: string,
  options: WorkflowOptions | WorkflowFunction,
  run?: WorkflowFunction,
): unknown {
  return typeof options === 'function' && run === undefined
    ? defineWorkflow(node, name, {}, options)
    : defineWorkflow(node, name, options as WorkflowOptions, run)
}

type WorkflowFunction = (input: never, flow: never) => unknown

function defineWorkflow(
  node: HoldfastNode,
  name: string,
  options: WorkflowOptions,
  run: WorkflowFunction | undefined,
): unknown {
  requireNode(node)
  requireJobName('name of the workflow', name)
  const subject = `workflow "${name}"`
  requireObject(`options of ${subject}`, options)
  requireHandler(`function of ${subject}`, run)
  refuseQuotas(subject, options)
  checkOptionNames(node, subject, options, names)
  checkSharedOptions(node, subject, options)
  const {
    version = 1,
    schema,
    signals,
    requests,
    timeoutMs,
    retainMs,
    retainFailedMs,
    retainedMax,
    retainedFailedMax,
    permits,
    rate,
    groups,
  } = options
  const { concurrency = 64, ttlMs = 10_000 } = options
  requireInteger(`version of ${subject}`, version, 1, 1_000_000)
  requireInteger(`concurrency of ${subject}`, concurrency, 0, 10_000)
  requireInteger(`ttlMs of ${subject}`, ttlMs, 100, 3_600_000)
  requireSchema(`schema of ${subject}`, schema)
  if (timeoutMs !== undefined)
    requireInteger(`timeoutMs of ${subject}`, timeoutMs, 1, durationMaxMs)
  const requireDeclared = createMessageCheck(subject, { signal: signals, request: requests })
  const definition: Definition = {
    version,
    schema,
    timeoutMs,
    run: run as Definition['run'],
    requireDeclared,
  }
  const shared = {
    retainMs,
    retainFailedMs,
    retainedMax,
    retainedFailedMax,
    permits,
    rate,
    groups,
    concurrency,
    ttlMs,
  }
  const { client, definitions } = getOrCreateVersions(node, name, shared, definition)
  const versionOptions = { schema, signals, requests, timeoutMs, function: run, client }
  return node.part('workflow version', `${name} ${version}`, versionOptions, () => {
    definitions.set(version, definition)
    const producer = createProducer(client, definition)
    const methods = createWorkflowMethods(client, definition, producer, options)
    return { ...createLifecycle(subject).running, start: producer.start, made: methods }
  }).made
}

type SharedByVersions = {
  readonly [Name in keyof typeof sharedOptionNames]: WorkflowOptions[Name]
} & {
  readonly concurrency: number
  readonly ttlMs: number
}

/** All versions of a name share one client and one worker. */
function getOrCreateVersions(
  node: HoldfastNode,
  name: string,
  shared: SharedByVersions,
  definition: Definition,
): WorkflowVersions {
  function create(): WorkflowVersions {
    const { concurrency, ttlMs, ...limits } = shared
    const definedLimits = Object.fromEntries(
      Object.entries(limits).filter(([, value]) => value !== undefined),
    )
    const client = createJobClient({ ...definedLimits, node, name, kind: 'workflow' })
    // On a singleton node, the other versions stay defined, and a worker that is not replaced gets the new function.
    const earlier = node.findPart('workflow', name) as WorkflowVersions | undefined
    const definitions = earlier?.definitions ?? new Map([[definition.version, definition]])
    let runner: Runner | undefined
    if (concurrency > 0) {
      node.part('workflow worker', name, {}, () =>
        createWorker(client, {
          concurrency,
          ttlMs,
          async open() {
            const { createRunner } = await loadRunner()
            runner ??= createRunner(client, definitions, ttlMs)
          },
          ...(node.singleton && { close: async () => runner?.close() }),
          work: (claim) => (runner as Runner).work(claim),
          beforeRetry: (claim) => (runner as Runner).beforeRetry(claim),
          versions: () =>
            [...definitions.values()].map(({ version, timeoutMs }) => ({ version, timeoutMs })),
        }),
      )
    }
    const { running } = createLifecycle(client.subject, {
      close(reason, drainMs) {
        runner?.close()
        return client.close(reason, drainMs)
      },
    })
    return { ...running, client, definitions }
  }
  try {
    // A new function needs a new worker, because the old one caches runs that are suspended in the old function.
    const compared = node.singleton ? { ...shared, function: definition.run } : shared
    return node.part('workflow', name, compared, create)
  } catch (cause) {
    const difference = cause instanceof InvalidArgumentError ? cause.details.difference : undefined
    if (difference === undefined) throw cause
    throw new InvalidArgumentError(
      `workflow "${name}" is defined already, with another ${difference}; its versions share that option, so give all the same`,
      { cause },
    )
  }
}

function createMessageCheck(
  subject: string,
  declared: Readonly<Record<'signal' | 'request', SignalSchemas | undefined>>,
): Definition['requireDeclared'] {
  for (const [kind, schemas] of Object.entries(declared)) {
    requireOptions(`${kind}s of ${subject}`, schemas)
    for (const [name, schema] of Object.entries(schemas ?? {})) {
      requireText(`name of a ${kind} of ${subject}`, name, nameLengthMax)
      requireSchema(`schema of ${kind} "${name}" of ${subject}`, schema ?? (null as never))
    }
  }
  return (kind, name) => {
    const schemas = declared[kind]
    if (schemas === undefined || Object.hasOwn(schemas, name)) return
    const declaredNames = Object.keys(schemas).map((key) => `"${key}"`)
    throw new InvalidArgumentError(
      `${subject} has no ${kind} "${name}"; its ${kind}s are ${declaredNames.join(', ') || 'none'}`,
    )
  }
}
