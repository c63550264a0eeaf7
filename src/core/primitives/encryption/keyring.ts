/**
 * The keyring of a node or a backup: encrypts with the first secret and decrypts with any.
 *
 * A value is `hf1.KEY_ID.SALT.CIPHERTEXT`. No secret encrypts by itself: each process derives a data key from it and a
 * random salt, and takes a new salt long before random nonces could repeat. So processes need no shared counter.
 */
import {
  CapabilityMissingError,
  CorruptDataError,
  InvalidArgumentError,
  UnavailableError,
} from '../../errors/errors.ts'
import { type Encryption, encryptedPrefix, isEncrypted } from '../../ports/data/encryption.ts'
import type { Runtime } from '../../runtime/runtime.ts'

/** A placeholder in `secrets` that allows plain values. */
export const unencrypted = 'unencrypted'
const secretsMax = 100
const secretLength = { min: 32, max: 1_000 }
/** NIST SP 800-38D, section 8.3, allows 2^32 random nonces for one key. */
const valuesPerKeyMax = 2 ** 24
/** At this size the cache of derived keys is cleared. */
const dataKeysMax = 4_096
const header = /^hf1\.([0-9a-f]{8})\.([0-9a-f]{32})\./

export interface Keyring extends Encryption {
  /** The key id of each secret, in their order. That of `'unencrypted'` is this word. */
  readonly keyIds: readonly string[]
  /** @returns `undefined` if new values are not encrypted. `header` names the key, as the start of an encrypted text does. */
  encryptBytes(
    plain: Uint8Array,
    place: readonly string[],
  ): { readonly header: string; readonly bytes: Uint8Array } | undefined
  /** Throws as `decrypt` does. */
  decryptBytes(header: string, bytes: Uint8Array, place: readonly string[]): Uint8Array
}

/** The key id of a stored value or header, or `'unencrypted'`. */
export const keyIdOf = (stored: string): string =>
  isEncrypted(stored)
    ? stored.slice(encryptedPrefix.length, encryptedPrefix.length + 8)
    : unencrypted

/** The id of the key that encrypts new values, or `'unencrypted'`. */
export const currentKeyId = (encryption: Encryption): string => keyIdOf(encryption.encrypt('', []))

/**
 * Validates secrets without putting their values in any message.
 * @throws {InvalidArgumentError}
 */
export function requireSecrets(secrets: readonly string[], subject = 'secrets'): void {
  if (!Array.isArray(secrets) || secrets.length < 1 || secrets.length > secretsMax) {
    const problem = Array.isArray(secrets) ? `has ${secrets.length} entries` : 'is not a list'
    throw new InvalidArgumentError(`${subject} ${problem}; expected a list of 1 to ${secretsMax}`)
  }
  const { min, max } = secretLength
  for (const [index, secret] of secrets.entries()) {
    const isText = typeof secret === 'string'
    if (secret === unencrypted || (isText && secret.length >= min && secret.length <= max)) continue
    const problem = isText ? `has ${secret.length} characters` : 'is not a string'
    throw new InvalidArgumentError(
      `${subject}[${index}] ${problem}; expected ${min} to ${max} random characters, as from "openssl rand -hex 32"`,
    )
  }
}

export function keyring(
  { cryptography, random }: Pick<Runtime, 'cryptography' | 'random'>,
  namespace: string,
  secrets: readonly string[] = [unencrypted],
): Keyring {
  const keys = secrets
    .filter((secret) => secret !== unencrypted)
    .map((secret) => {
      const derive = (purpose: string, salt = ''): Uint8Array =>
        cryptography.deriveKey(secret, salt, `holdfast storage 1 ${purpose} ${namespace}`)
      const id = cryptography.hmac(derive('id'), '').slice(0, 8)
      return { id, derive, digestKey: derive('digest') }
    })
  const first = secrets[0] === unencrypted ? undefined : keys[0]
  const acceptsPlain = secrets.includes(unencrypted)
  const dataKeys = new Map<string, Uint8Array>()
  let activeKey: { readonly start: string; readonly key: Uint8Array; left: number } | undefined

  function parse(stored: string, place: readonly string[]) {
    const [start, id, salt] = header.exec(stored) ?? []
    if (start === undefined) throw tamperedError(place)
    const secret = keys.find((key) => key.id === id)
    if (secret !== undefined) return { start, secret, salt }
    throw new UnavailableError(
      `${formatPlace(place)} is encrypted with key ${id}; expected its secret in holdfast({ secrets })`,
    )
  }

  function nextKey({ id, derive }: (typeof keys)[number]) {
    if (activeKey === undefined || activeKey.left === 0) {
      const salt = random.id('encryption-salt')
      activeKey = {
        start: `${encryptedPrefix}${id}.${salt}.`,
        key: derive('data', salt),
        left: valuesPerKeyMax,
      }
    }
    activeKey.left -= 1
    return activeKey
  }
  const nonce = (): string => random.id('encryption-nonce').slice(0, 24)
  const ids = keys.map(({ id }) => id)

  return {
    isOn: first !== undefined,
    keyIds: secrets.map((secret) => (secret === unencrypted ? secret : (ids.shift() ?? ''))),
    encrypt(text, place) {
      if (first === undefined) return text
      const { start, key } = nextKey(first)
      return start + cryptography.encrypt(key, nonce(), text, JSON.stringify(place))
    },
    encryptBytes(plain, place) {
      if (first === undefined) return undefined
      const { start, key } = nextKey(first)
      const { encryptBytes = throwBytesUnsupported } = cryptography
      return { header: start, bytes: encryptBytes(key, nonce(), plain, JSON.stringify(place)) }
    },
    decryptBytes(start, bytes, place) {
      const { secret, salt } = parse(start, place)
      const { decryptBytes = throwBytesUnsupported } = cryptography
      const plain = decryptBytes(secret.derive('data', salt), bytes, JSON.stringify(place))
      if (plain === undefined) throw tamperedError(place)
      return plain
    },
    decrypt(stored, place) {
      if (!isEncrypted(stored)) {
        if (acceptsPlain) return stored
        throw new CorruptDataError(
          `${formatPlace(place)} is not encrypted; expected '${unencrypted}' among the secrets if it was written before encryption was enabled, or by a SQL statement`,
        )
      }
      const { start, secret, salt } = parse(stored, place)
      const key = dataKeys.get(start) ?? secret.derive('data', salt)
      const text = cryptography.decrypt(key, stored.slice(start.length), JSON.stringify(place))
      if (text === undefined) throw tamperedError(place)
      if (dataKeys.size >= dataKeysMax) dataKeys.clear()
      // A new text as the key: `start` is a slice, which would keep the whole value alive.
      if (!dataKeys.has(start)) dataKeys.set([...start].join(''), key)
      return text
    },
    isCurrent: (stored) =>
      first === undefined ? !isEncrypted(stored) : stored.startsWith(encryptedPrefix + first.id),
    digest(text, stored) {
      const key = isEncrypted(stored) ? parse(stored, ['a value']).secret.digestKey : undefined
      return cryptography.hmac(key ?? new Uint8Array(32), text)
    },
  }
}

function throwBytesUnsupported(): never {
  throw new CapabilityMissingError('the runtime cannot encrypt bytes; expected that of Node')
}

const formatPlace = (place: readonly string[]): string => place.join(' ').trim().slice(0, 300)

const tamperedError = (place: readonly string[]): CorruptDataError =>
  new CorruptDataError(
    `${formatPlace(place)} was changed in the store, or moved from another place`,
  )
