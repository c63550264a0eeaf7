/**
 * The tags of jobs, workflow runs and transactions.
 */
import { InvalidArgumentError } from '../errors/errors.ts'
import type { JobTags } from '../ports/jobs/stored-job.ts'
import { requireWellFormed, shownValue } from './arguments.ts'

const tagsMax = { count: 8, nameLength: 50, valueLength: 200 } as const

/** An empty object passes. @param subject `tags of job "export"`. @throws {InvalidArgumentError} */
export function requireTags(subject: string, tags: unknown): asserts tags is JobTags {
  // Check the tag, because the prototype differs between realms.
  if (Object.prototype.toString.call(tags) !== '[object Object]') {
    throw new InvalidArgumentError(
      `${subject} is ${shownValue(tags)}; expected a plain object of strings, such as { customer: 'c7' }`,
    )
  }
  const pairs = Object.entries(tags as object)
  if (pairs.length > tagsMax.count) {
    throw new InvalidArgumentError(
      `${subject} has ${pairs.length} pairs; expected at most ${tagsMax.count}`,
    )
  }
  for (const [name, value] of pairs) {
    requireTagText(`a name in ${subject}`, name, tagsMax.nameLength)
    requireTagText(`${JSON.stringify(name)} in ${subject}`, value, tagsMax.valueLength)
  }
}

function requireTagText(subject: string, text: unknown, lengthMax: number): void {
  if (typeof text !== 'string' || text === '' || text.length > lengthMax) {
    throw new InvalidArgumentError(
      `${subject} is ${shownValue(text)}; expected a string of 1 to ${lengthMax} characters`,
    )
  }
  requireWellFormed(subject, text)
  if (text.includes('\0'))
    throw new InvalidArgumentError(`${subject} has a NUL character; expected text without one`)
}
