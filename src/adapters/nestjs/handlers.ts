/**
 * Makes a function the handler of the queue, job or workflow that is registered under a name.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import type { Running } from '../../core/ports/node.ts'
import type { Application } from './application.ts'
import type { Process } from './features.ts'
import type { ProcessorOptions } from './processor.ts'
import { getWorkflowToken, tokenOf } from './tokens.ts'

export interface NamedHandler {
  /** Describes the handler in error messages. */
  readonly subject: string
  readonly name: string
  readonly options: ProcessorOptions
  readonly process: Process
}

/** @returns the worker of a queue or job, if one was added. */
export function addHandler(application: Application, handler: NamedHandler): Running | undefined {
  const { tokens, features, runsWorkers, workers } = application
  const { subject, name, options, process } = handler
  const kinds = (['queue', 'job', 'workflow'] as const).filter((kind) =>
    tokens.has(tokenOf(kind, name)),
  )
  if (kinds.length !== 1) {
    throw new ConfigurationError(
      kinds.length === 0
        ? `${subject} has nothing to process; import HoldfastModule.registerQueue, registerJob or registerWorkflow with that name`
        : `${subject} is ambiguous, because a ${kinds.join(' and a ')} have that name; rename one`,
    )
  }
  if (kinds[0] === 'workflow') return void fillSlot(application, handler)
  // A test may have replaced the feature with a mock, and then the node does not know it.
  const feature = kinds[0] === 'queue' ? features.queues.get(name) : features.jobs.get(name)
  if (feature === undefined || !runsWorkers) return undefined
  const worker = feature.consume(process, { concurrency: 1, ...(options as object) })
  workers.push(worker)
  return worker
}

function fillSlot({ tokens, features }: Application, handler: NamedHandler): void {
  const { subject, name, options, process } = handler
  const { version = 1, ...others } = options as { readonly version?: number }
  const token = getWorkflowToken(name, version)
  const slot = features.workflows.get(token)
  const [other] = Object.keys(others)
  if (other !== undefined)
    throw new ConfigurationError(`${subject} has the option ${other}; pass it to registerWorkflow`)
  if (!tokens.has(token))
    throw new ConfigurationError(`${subject} runs version ${version}, which is not registered`)
  if (slot?.process !== undefined)
    throw new ConfigurationError(`${subject} is the second processor of version ${version}`)
  if (slot !== undefined) slot.process = process
}

/** An application without a processor for a workflow only begins runs, as it only sends to a queue without one. */
export async function addWorkflowWorkers(application: Application): Promise<void> {
  const { node, features, runsWorkers, workers } = application
  const slots = [...features.workflows.values()]
  for (const name of new Set(slots.map((slot) => slot.name))) {
    const worker = node.findPart('workflow worker', name)
    const versions = slots.filter((slot) => slot.name === name)
    const missing = versions.filter(({ process }) => process === undefined)
    if (!runsWorkers || missing.length === versions.length) await worker?.stop()
    else if (missing[0] !== undefined) {
      throw new ConfigurationError(
        `version ${missing[0].version} of workflow "${name}" has no processor, but another version has; add @Processor("${name}", { version: ${missing[0].version} })`,
      )
    } else if (worker !== undefined) workers.push(worker)
  }
}
