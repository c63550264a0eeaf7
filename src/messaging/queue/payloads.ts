/**
 * Serialization of payloads, with schema and version: each message names the version of its payload in a header, and
 * a consumer gives back what it cannot read. So old and new processes run side by side during a rolling deploy.
 */

import { InvalidArgumentError, isHoldfastError, SchemaMismatchError } from '../../errors.ts'
import { requireInteger, shownValue } from '../../ports/arguments.ts'
import { isEncrypted } from '../../ports/data/encryption.ts'
import type { QueueMessage } from '../../ports/queue-store.ts'
import { parseSoon, requireSchema, type Versioned } from '../../ports/schema.ts'

const versionMax = 1_000_000
/** Stored with the message. Absent: version 1. */
export const versionHeader = 'holdfast-version'

export interface Payloads<Payload> {
  /** For the header; absent for version 1. */
  readonly version: string | undefined
  /**
   * JSON; a promise only if the schema needs time.
   * @throws {SchemaMismatchError | InvalidArgumentError} it does not match, or is no JSON.
   */
  encode(payload: Payload): string | Promise<string>
  /** Is it of a version, and under a secret, that this process can read? */
  knows(message: QueueMessage): boolean
  /** @throws {SchemaMismatchError} it does not match now, and will not later. */
  decode(message: QueueMessage): Payload | Promise<Payload>
}

const versionOf = ({ headers }: QueueMessage): string => headers?.[versionHeader] ?? '1'

/** @param of what it belongs to, for messages: `queue "orders"`. */
export function payloadsOf<Payload>(of: string, options: Versioned<Payload>): Payloads<Payload> {
  const { schema, version = 1, upgrade = {} } = options
  const present = String(version)
  const upgrades = new Map(Object.entries(upgrade))
  const subject = `payload of ${of}`

  function unreadable({ id }: QueueMessage, error: unknown): unknown {
    if (isHoldfastError(error) && error.code === 'schema-mismatch') return error
    const message = `message ${id} of ${of} cannot be read: ${error}`
    return new SchemaMismatchError(message, { cause: error })
  }

  return {
    version: version === 1 ? undefined : present,
    encode(payload) {
      if (payload instanceof Promise) {
        throw new InvalidArgumentError(`${subject} is a promise; expected its value: await it`)
      }
      const parsed = parseSoon(schema, payload, subject)
      return parsed instanceof Promise
        ? parsed.then(() => jsonOf(subject, payload))
        : jsonOf(subject, payload)
    },
    knows: (message) => {
      if (isEncrypted(message.body)) return false
      const stored = versionOf(message)
      return stored === present || upgrades.has(stored)
    },
    decode(message) {
      try {
        const stored: unknown = JSON.parse(message.body)
        const read = upgrades.get(versionOf(message))
        const parsed = parseSoon(schema, read === undefined ? stored : read(stored), subject)
        if (!(parsed instanceof Promise)) return parsed
        return parsed.catch((error: unknown) => {
          throw unreadable(message, error)
        })
      } catch (error) {
        throw unreadable(message, error)
      }
    },
  }
}

function jsonOf(subject: string, payload: unknown): string {
  let body: string | undefined
  try {
    body = JSON.stringify(payload)
  } catch (cause) {
    throw new InvalidArgumentError(`${subject} is no JSON: ${cause}`, { cause })
  }
  if (body !== undefined) return body
  throw new InvalidArgumentError(`${subject} is ${typeof payload}; expected a JSON value`)
}

/** @throws {InvalidArgumentError} names the option, the value and the expectation. */
export function checkVersioned(of: string, options: Versioned<unknown>): void {
  const { schema, version = 1, upgrade = {} } = options
  requireSchema(`schema of the ${of}`, schema)
  requireInteger(`version of the ${of}`, version, 1, versionMax)
  const expected = `expected functions by versions below ${version}`
  if (typeof upgrade !== 'object' || upgrade === null) {
    throw new InvalidArgumentError(`upgrade of the ${of} is ${shownValue(upgrade)}; ${expected}`)
  }
  for (const [older, read] of Object.entries(upgrade)) {
    const known = Number(older)
    const isOlder = Number.isInteger(known) && known >= 1 && known < version
    if (isOlder && typeof read === 'function') continue
    throw new InvalidArgumentError(`upgrade of the ${of} has ${shownValue(older)}; ${expected}`)
  }
}
