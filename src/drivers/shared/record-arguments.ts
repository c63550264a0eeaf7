/**
 * The argument limits of RecordStore, the same for every driver: checked before anything is sent.
 */
import { CapabilityMissingError, InvalidArgumentError } from '../../core/errors/errors.ts'
import { requireBigint, requireInteger, requireWellFormed } from '../../core/options/arguments.ts'
import type {
  Addition,
  RecordCapabilities,
  RecordWrite,
  TakeOptions,
} from '../../core/ports/record-store.ts'
import { requireName, requireNoNul } from './names.ts'

/** A hundred years, which the timestamps of every engine can hold. */
const delayMsMax = 3_155_760_000_000
const retainMsMax = 604_800_000
export const retainMsDefault = 86_400_000

/** @throws {InvalidArgumentError} */
export function requireRecordName(space: string, key: string): void {
  requireName('space', space, 100)
  requireName('key', key, 512)
}

/** @throws {InvalidArgumentError | CapabilityMissingError} */
export function requireWrite(write: RecordWrite, capabilities: RecordCapabilities): void {
  const { space, key, expected, value, dueInMs, expiresInMs } = write
  requireRecordName(space, key)
  if (expected !== 'absent') requireBigint('expected', expected, 1n)
  if (value !== undefined) requireValue(value, capabilities.valueMaxBytes)
  else if (expected === 'absent') {
    throw new InvalidArgumentError('value is undefined; expected JSON text for a new record')
  }
  if (dueInMs !== undefined) requireDue(capabilities)
  if (dueInMs !== undefined && dueInMs !== 'never') {
    requireInteger('dueInMs', dueInMs, 0, delayMsMax)
  }
  if (expiresInMs !== undefined) requireInteger('expiresInMs', expiresInMs, 0, delayMsMax)
}

function requireValue(value: string, bytesMax: number): void {
  if (typeof value !== 'string' || value === '') {
    throw new InvalidArgumentError('value is empty or not a string; expected JSON text')
  }
  requireWellFormed('value', value)
  requireNoNul('value', value)
  // A UTF-16 unit takes at most three bytes in UTF-8, so most values need not be encoded.
  if (value.length * 3 <= bytesMax) return
  const bytes = new TextEncoder().encode(value).length
  if (bytes <= bytesMax) return
  throw new InvalidArgumentError(`value has ${bytes} bytes; expected at most ${bytesMax}`, {
    details: { subject: 'value', bytes, bytesMax },
  })
}

/** @throws {InvalidArgumentError} */
export function requireAddition(addition: Addition): void {
  const { by, min, max, id, retainMs } = addition
  for (const [subject, number] of Object.entries({ by, min, max })) {
    if (number === undefined && subject !== 'by') continue
    requireInteger(subject, number as number, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER)
  }
  if (id !== undefined) requireName('id', id, 200)
  if (retainMs !== undefined) requireInteger('retainMs', retainMs, 1, retainMsMax)
}

/** @throws {InvalidArgumentError | CapabilityMissingError} */
export function requireTake(
  space: string,
  { limit, holdMs }: TakeOptions,
  capabilities: RecordCapabilities,
): void {
  requireDue(capabilities)
  requireName('space', space, 100)
  requireInteger('limit', limit, 1, 100)
  requireInteger('holdMs', holdMs, capabilities.dueStepMs, 86_400_000)
}

/** @throws {InvalidArgumentError} */
export function requirePage(
  space: string,
  { after, limit }: { readonly after?: string; readonly limit: number },
): void {
  requireName('space', space, 100)
  if (after !== undefined && after !== '') requireName('after', after, 512)
  requireInteger('limit', limit, 1, 1_000)
}

function requireDue({ due }: RecordCapabilities): void {
  if (!due) throw new CapabilityMissingError('this store keeps no due times (capabilities.due)')
}
