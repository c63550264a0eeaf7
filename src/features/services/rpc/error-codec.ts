/**
 * Encodes and decodes errors that cross the wire: bounded, without a stack, and honest about the
 * outcome. What a procedure throws says nothing about its effects: it may have done half of its work before an inner call
 * failed. So `not-applied` is sent as `outcome-unknown`, and `invalid` keeps its code with the outcome `unknown`. Only
 * the procedure's own `refuse()` says that nothing happened.
 */

import { boundedDetails } from '../../../core/errors/bounded-details.ts'
import {
  type HoldfastError,
  isHoldfastError,
  isOwnRefusal,
  type Outcome,
  Refusal,
} from '../../../core/errors/errors.ts'
import {
  innerOutcomeOf,
  markCrossed,
  withUnknownOutcome,
} from '../../../core/errors/inner-outcome.ts'
import { shorten } from '../../../core/errors/shorten.ts'
import { rebuildError } from './rpc-error.ts'

const messageLengthMax = 1_024
const detailsLengthMax = 4_096
const codeLengthMax = 128

const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** @param isOutcomeTrusted the outcome of the error holds for the whole call. */
export function encodeError(error: unknown, isOutcomeTrusted: boolean): Uint8Array {
  return encoder.encode(JSON.stringify(describe(error, isOutcomeTrusted)))
}

function describe(error: unknown, isOutcomeTrusted: boolean): Record<string, unknown> {
  if (!isHoldfastError(error)) {
    return { code: 'outcome-unknown', outcome: 'unknown', message: 'the procedure failed' }
  }
  const content = {
    message: shorten(error.message, messageLengthMax),
    ...boundedDetails(error, detailsLengthMax),
  }
  if (error.code === 'refused' && !isOwnRefusal(error)) {
    return { code: 'refused', outcome: 'unknown', inner: 'not-applied', ...content }
  }
  // On the wire, `application` marks a refusal.
  if (error.code === 'refused')
    return { code: 'refused', outcome: 'invalid', application: true, ...content }
  if (!isOutcomeTrusted && innerOutcomeOf(error) === 'not-applied') {
    return { code: 'outcome-unknown', outcome: 'unknown', ...content }
  }
  const code = error.code.slice(0, codeLengthMax)
  const outcome = isOutcomeTrusted ? error.outcome : 'unknown'
  const inner = innerOutcomeOf(error)
  return { code, outcome, ...(inner !== outcome && { inner }), ...content }
}

/** Never throws. Malformed bytes become an error with an unknown outcome. */
export function decodeError(bytes: Uint8Array): HoldfastError {
  const fields = parse(bytes)
  const code = typeof fields.code === 'string' ? fields.code : 'outcome-unknown'
  const message = typeof fields.message === 'string' ? fields.message : 'the call failed'
  const outcome = isOutcome(fields.outcome) ? fields.outcome : 'unknown'
  const details = isRecord(fields.details) ? fields.details : {}
  if (fields.application === true && outcome !== 'unknown')
    return markCrossed(new Refusal(message, { details }))
  if (outcome === 'unknown' && isOutcome(fields.inner)) {
    return withUnknownOutcome(rebuildError(code, fields.inner, message, { details }))
  }
  return rebuildError(code, outcome, message, { details })
}

function parse(bytes: Uint8Array): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(decoder.decode(bytes))
    return isRecord(value) ? value : {}
  } catch {
    return {}
  }
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

function isOutcome(value: unknown): value is Outcome {
  return value === 'not-applied' || value === 'unknown' || value === 'invalid'
}
