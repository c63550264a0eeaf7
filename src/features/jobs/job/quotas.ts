/**
 * Calls the option `quotas` for a leased job, and validates what it returns.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError, outcomeOf } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { type Limit, toLimits } from '../../../core/resilience/limiter/limits.ts'
import type { LimitEntry } from '../../../core/resilience/limiter/types.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { parseMaybeAsync } from '../../../core/values/schema.ts'
import type { Claim, JobQuotas } from '../core/internal-types.ts'
import type { ConsumerConfig } from './consumer-config.ts'
import { readInput } from './context.ts'

/** A key cannot be empty, and the jobs without a group count as one group. */
const noGroup = '(no group)'
const noQuotas: JobQuotas = { limits: [] }

/** Never throws or rejects. It returns a promise only for an asynchronous schema or upgrade. */
export function readQuotas(config: ConsumerConfig, claim: Claim): JobQuotas | Promise<JobQuotas> {
  const { client, definition } = config
  const { job, attemptsMax = config.attemptsMax } = claim
  try {
    const decoded = readInput(config, claim)
    // The attempt skips or fails such a job, without calling the handler.
    if (!('input' in decoded) || job.attempt > attemptsMax) return noQuotas
    const { schema } = definition
    const parsed = schema
      ? parseMaybeAsync(schema, decoded.input, `input of ${client.subject}`)
      : decoded.input
    if (!(parsed instanceof Promise)) return quotasOfPayload(config, claim, parsed)
    return parsed.then((payload) => quotasOfPayload(config, claim, payload), failToParse)
  } catch (error) {
    return failToParse(error)
  }
}

/** The attempt must not parse the input again: after a transient failure it would run without its quotas. */
function failToParse(error: unknown): JobQuotas {
  const finalOutcome = outcomeOf(error) === 'invalid' ? 'invalid' : undefined
  return { limits: [], failure: { error, finalOutcome } }
}

function quotasOfPayload(config: ConsumerConfig, claim: Claim, payload: unknown): JobQuotas {
  try {
    return { limits: callQuotas(config, claim, payload) }
  } catch (cause) {
    const message = `quotas of ${config.client.subject} cannot be applied to "${claim.job.id}": ${errorMessage(cause)}`
    const error = new InvalidArgumentError(message, { cause })
    return { limits: [], failure: { error, finalOutcome: 'invalid' } }
  }
}

function callQuotas({ definition }: ConsumerConfig, { job }: Claim, payload: unknown): Limit[] {
  const { id, group, tags, attempt } = job
  const entries = definition.quotas?.(payload, {
    id,
    group: group || noGroup,
    tags: { ...tags },
    attempt,
  })
  if (!Array.isArray(entries)) {
    const returned = catchRejection(entries, () => {}) ? 'a promise' : shownValue(entries)
    throw new InvalidArgumentError(
      `the function returned ${returned}; expected a list of [limiter, key]`,
    )
  }
  if (entries.length === 0) return []
  const limits = toLimits(entries)
  for (const entry of entries) requireNamedCost(entry)
  return limits
}

/** A cost that is named but `undefined` is usually a field that the input lacks. Counting it as 1 would bypass the quota. */
function requireNamedCost([{ name }, , options]: LimitEntry): void {
  if (options === undefined || !('cost' in options) || Number.isInteger(options.cost)) return
  throw new InvalidArgumentError(
    `cost of "${name}" is ${shownValue(options.cost)}; expected an integer, or no cost for a cost of 1`,
  )
}
