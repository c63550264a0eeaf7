/**
 * Validates the metadata of members. It must be small, because every watcher gets a copy.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireLength,
  requireOptions,
  requireWellFormed,
  shownValue,
} from '../../../core/options/arguments.ts'

const pairsMax = 32
const lengthMax = 4_096

/** @throws {InvalidArgumentError} */
export function requireMetadata(subject: string, metadata: unknown): void {
  if (metadata === undefined) throw new InvalidArgumentError(`${subject} is undefined; expected {}`)
  requireOptions(subject, metadata as object)
  const pairs = Object.entries(metadata as object)
  requireInteger(`number of pairs in the ${subject}`, pairs.length, 0, pairsMax)
  for (const [name, value] of pairs) {
    if (typeof value === 'string') continue
    throw new InvalidArgumentError(
      `${shownValue(name)} in the ${subject} is ${shownValue(value)}; expected text`,
    )
  }
  const text = pairs.flat().join('')
  requireLength(subject, text, lengthMax)
  requireWellFormed(subject, text)
}
