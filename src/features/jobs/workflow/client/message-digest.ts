/**
 * Tells the repeat of a signal or request from another message with the same id.
 */
import { errorMessage } from '../../../../core/errors/describe-error.ts'
import { KeyReusedError, OutcomeUnknownError } from '../../../../core/errors/errors.ts'
import type { JournalEntry } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import type { RequestEntry, SignalEntry } from '../replay/entries.ts'

const hashKey = new Uint8Array(32)

function toCanonical(_key: string, value: unknown): unknown {
  if (typeof value === 'bigint' || (typeof value === 'number' && !Number.isFinite(value)))
    return [typeof value, String(value)]
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value
  if (value instanceof Map || value instanceof Set)
    return [...value].map((member) => JSON.stringify(member, toCanonical)).sort()
  if (value instanceof ArrayBuffer) return [...new Uint8Array(value)]
  if (value instanceof RegExp) return String(value)
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
}

/** Stored format. The order of properties does not matter. @returns `undefined` for a circular payload. */
export function digestPayload(client: JobClient, payload: unknown): string | undefined {
  try {
    const text = JSON.stringify([payload], toCanonical)
    return client.options.node.runtime.cryptography.hmac(hashKey, text).slice(0, 16)
  } catch {
    return undefined
  }
}

/**
 * For a message whose key the run already has. An entry without a digest matches any other.
 * @throws {KeyReusedError}
 */
export async function requireSamePayload(
  client: JobClient,
  id: string,
  sent: JournalEntry,
): Promise<void> {
  const { type, name, digest } = client.values.decodeEntry(id, sent) as SignalEntry | RequestEntry
  if (digest === undefined) return
  const journal = await client.journal(id).catch((cause: unknown) => {
    const message = `run "${id}" has a ${type} with this id, but could not be read to compare them: ${errorMessage(cause)}`
    throw new OutcomeUnknownError(message, { cause, details: { id } })
  })
  const stored = journal.find(({ key }) => key === sent.key)
  const first = stored && (client.values.decodeEntry(id, stored) as { digest?: string })
  if ((first?.digest ?? digest) === digest) return
  throw new KeyReusedError(
    `run "${id}" of ${client.subject} already has a ${type} "${name}" with this id and another payload; use a new id`,
    { details: { id } },
  )
}
