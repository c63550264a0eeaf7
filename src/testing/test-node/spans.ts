/**
 * Recognizes calls of user code by their spans. Every feature has one around its handlers, so none needs a hook for tests.
 */
import type { SpanOptions } from '../../core/observability/observer.ts'

export interface HandlerSpan {
  /** As it is shown in crash points. */
  readonly name: string
  readonly isScheduled: boolean
  /** It includes a transaction, which may be on a real server. */
  readonly usesDatabase?: true
}

export function parseHandlerSpan(span: string, options: SpanOptions): HandlerSpan | undefined {
  const { kind, attributes = {} } = options
  const [verb = ''] = span.split(' ', 1)
  const subject = span.slice(verb.length + 1)
  const named = (name: string, isScheduled = false): HandlerSpan => ({ name, isScheduled })
  if (kind !== 'client' && 'holdfast.branch.gid' in attributes)
    return { ...named(`\`${span}\``), usesDatabase: true }
  if (typeof attributes.step === 'string') {
    if (verb === 'step' || verb === 'run') return named(`\`${attributes.step}\``)
    const isUndo = verb === 'compensate' || verb === 'undo'
    return named(`the ${isUndo ? 'compensation' : verb} of \`${attributes.step}\``)
  }
  if (verb === 'process') return named(`the handler of \`${subject}\``)
  if (span === 'cache load') return named(`the loader of \`${String(attributes.cache)}\``)
  if (kind === 'server') return named(`\`${span}\``)
  // A saga or workflow has such a span too, around its steps.
  const isSchedule =
    verb === 'run' && kind === 'consumer' && (attributes.saga ?? attributes.workflow) === undefined
  return isSchedule ? named(`the run of \`${subject}\``, true) : undefined
}

export interface BranchCallRef {
  readonly operation: string
  readonly address: string
  readonly gid: string
}

/** The request that `remoteBranch` sends each time that it runs the work of this span. */
export function parseBranchCallSpan(
  span: string,
  { kind, attributes = {} }: SpanOptions,
): BranchCallRef | undefined {
  const { 'holdfast.branch.address': address, 'holdfast.branch.gid': gid } = attributes
  if (kind !== 'client' || typeof address !== 'string') return undefined
  // Without the origin, because a test server may get another port in each run.
  return {
    operation: span.slice('branch '.length),
    address: address.replace(/^https?:\/\/[^/]*/, ''),
    gid: String(gid),
  }
}

export interface RunRef {
  readonly workflow: string
  readonly id: string
}

/** The workflow run that a worker holds during this span. */
export function parseRunSpan({ kind, attributes = {} }: SpanOptions): RunRef | undefined {
  const { workflow, id } = attributes
  const isRun = kind === 'consumer' && typeof workflow === 'string' && typeof id === 'string'
  return isRun ? { workflow, id } : undefined
}

/** The handler whose result a probe note reports as stored. */
export function parseStoredNote(kind: string, data: unknown): string | undefined {
  const { phase, job, step, compensation } = (data ?? {}) as Readonly<Record<string, unknown>>
  if (phase !== 'stored') return undefined
  if (kind === 'jobAttempt') return `the handler of \`${String(job)}\``
  if (kind !== 'workflowStep') return undefined
  return `${compensation === true ? 'the compensation of ' : ''}\`${String(step)}\``
}
