/**
 * The format of each object in a backup: a line of JSON and then bytes, in gzip. Gzip's checksum finds damage, and the
 * name in the first line finds an object in the wrong place.
 *
 * An encrypted object has format 2. Its line names the key, and its bytes are the ciphertext of an object of format 1,
 * bound to the backup and the object's name. Only encryption detects a forged object.
 */
import { Buffer } from 'node:buffer'
import { promisify } from 'node:util'
import { gunzip, gzip } from 'node:zlib'
import {
  ConfigurationError,
  CorruptDataError,
  FormatTooNewError,
} from '../../../core/errors/errors.ts'
import { pieceBytes } from '../../../core/ports/data/backup-engine.ts'
import { type Keyring, keyIdOf, unencrypted } from '../../../core/primitives/encryption/keyring.ts'

export interface ArchivedObject<Head> {
  readonly head: Head
  readonly bytes: Uint8Array
  readonly keyId: string
}

export interface ObjectFormat {
  encode(name: string, head: object, bytes: Uint8Array): Promise<Uint8Array>
  /**
   * @returns `undefined` if it is not what was written under this name.
   * @throws {ConfigurationError} its secret is missing. `details.keyId` names it.
   */
  decode<Head>(name: string, stored: Uint8Array): Promise<ArchivedObject<Head> | undefined>
}

const formats = { plain: 1, encrypted: 2 }
const chunkSize = 2 ** 18

function pack(line: object, bytes: Uint8Array, level: number): Promise<Uint8Array> {
  const whole = Buffer.concat([Buffer.from(`${JSON.stringify(line)}\n`), bytes])
  return promisify(gzip)(whole, { level, chunkSize })
}

async function unpack<Head>(
  name: string,
  stored: Uint8Array,
): Promise<{ head: Head; key?: string; bytes: Uint8Array } | undefined> {
  try {
    const whole = await promisify(gunzip)(stored, { chunkSize, maxOutputLength: 4 * pieceBytes })
    const lineEnd = whole.indexOf(10)
    const line = JSON.parse(whole.toString('utf8', 0, lineEnd))
    if (line.format > formats.encrypted) {
      throw new FormatTooNewError(
        `${name} has format ${line.format}; this Holdfast reads ${formats.encrypted}`,
      )
    }
    return line.name === name ? { ...line, bytes: whole.subarray(lineEnd + 1) } : undefined
  } catch (error) {
    if (error instanceof FormatTooNewError) throw error
    return undefined
  }
}

export function createObjectFormat(keys: Keyring, backup: string): ObjectFormat {
  const cipherContext = (name: string) => ['backup', backup, name]

  function requireSecret(name: string, keyId: string): void {
    if (keys.keyIds.includes(keyId)) return
    const [actual, expected] =
      keyId === unencrypted
        ? ['is not encrypted', `'${unencrypted}' in the option secret, if it predates encryption`]
        : [`is encrypted with key ${keyId}`, 'its secret in the option secret']
    throw new ConfigurationError(
      `${name} of the backup "${backup}" ${actual}; expected ${expected}`,
      {
        details: { keyId },
      },
    )
  }

  function tryDecrypt(name: string, header: string, bytes: Uint8Array): Uint8Array | undefined {
    try {
      return keys.decryptBytes(header, bytes, cipherContext(name))
    } catch (error) {
      if (error instanceof CorruptDataError) return undefined
      throw error
    }
  }

  return {
    async encode(name, head, bytes) {
      const plain = await pack({ format: formats.plain, name, head }, bytes, 1)
      const sealed = keys.encryptBytes(plain, cipherContext(name))
      if (sealed === undefined) return plain
      return pack({ format: formats.encrypted, name, key: sealed.header }, sealed.bytes, 0)
    },
    async decode<Head>(name: string, stored: Uint8Array) {
      const outer = await unpack<Head>(name, stored)
      if (outer === undefined) return undefined
      const keyId = keyIdOf(String(outer.key))
      requireSecret(name, keyId)
      const plain = keyId !== unencrypted && tryDecrypt(name, String(outer.key), outer.bytes)
      const inner = keyId === unencrypted ? outer : plain && (await unpack<Head>(name, plain))
      return inner ? { head: inner.head, bytes: inner.bytes, keyId } : undefined
    },
  }
}

export const bytesEqual = (one: Uint8Array, other: Uint8Array): boolean =>
  Buffer.compare(one, other) === 0
