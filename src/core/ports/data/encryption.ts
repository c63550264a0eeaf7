/**
 * Encryption at rest, as features see it. The stores of `node.port` encrypt by themselves; a feature that writes to a
 * table or a file of its own calls this. Without `secrets`, texts pass through unchanged.
 *
 * Guaranteed: without a secret nobody can read a value, change it, or move it to another place.
 * Not guaranteed: that a value is the newest one of its place, or that it is still there. Its length shows.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'

export interface Encryption {
  /** Whether new values are encrypted. */
  readonly isOn: boolean
  /** @param place the kind of the value and its names: `['record', space, key]`. */
  encrypt(text: string, place: readonly string[]): string
  /**
   * @throws {UnavailableError} this process lacks the secret; another one may have it.
   * @throws {CorruptDataError} it was changed, comes from another place, or is not encrypted though it must be.
   */
  decrypt(stored: string, place: readonly string[]): string
  /** Whether the value was written with the first of the secrets. */
  isCurrent(stored: string): boolean
  /** An HMAC of `text` under the secret that encrypted `stored`. That of a plain value needs no secret. */
  digest(text: string, stored: string): string
  /** Tells a later key rotation where values of this kind are. Absent without `secrets`. */
  recordUsage?(kind: string, name?: string): void
}

/**
 * The prefix of every encrypted value. No JSON starts with it. The digit is the format version.
 * Must agree with the released SQL of Postgres.
 */
export const encryptedPrefix = 'hf1.'

export const isEncrypted = (stored: string): boolean => stored.startsWith(encryptedPrefix)

/** Put before the body of a message that fails authentication, so that no handler gets it. */
export const forgedPrefix = 'not authentic: '

/** Strips `.dead`. Brokers move the dead letters of `orders` to `orders.dead`, so both must be encrypted under one name. */
export const baseQueueName = (queue: string): string => queue.replace(/(\.dead)+$/, '')

/** The largest plaintext that fits `storedBytes`. Base64 takes a quarter, and the header, nonce and tag less than 100 bytes. */
export const plainBytesMax = (storedBytes: number): number => Math.floor(storedBytes * 0.75) - 100

/** In Base64 and together with its headers, a body of this size is within the limit of queues and logs. */
export const encryptedBodyBytesMax = 160_000

/** @throws {InvalidArgumentError} the text has more bytes in UTF-8. */
export function requireEncryptable(subject: string, text: string, bytesMax: number): void {
  if (text.length * 3 <= bytesMax) return
  const { length } = new TextEncoder().encode(text)
  if (length <= bytesMax) return
  throw new InvalidArgumentError(
    `${subject} has ${length} bytes; expected at most ${bytesMax}, because it is encrypted`,
    { details: { bytes: length, bytesMax } },
  )
}

/**
 * Options of `RecordStore.list`. With `keepsUnreadable`, a record that cannot be decrypted is returned encrypted instead of
 * failing the page.
 */
export interface TolerantPage {
  readonly after?: string
  readonly limit: number
  readonly keepsUnreadable?: true
}
