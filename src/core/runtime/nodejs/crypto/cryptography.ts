/**
 * Symmetric cryptography by `node:crypto`: HKDF-SHA-256, HMAC-SHA-256 and AES-256-GCM.
 */
import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from 'node:crypto'
import type { Cryptography } from '../../runtime.ts'

const nonceBytes = 12
/** Without a stated length, Node accepts a tag that was cut to four bytes. */
const tag = { authTagLength: 16 }

function encrypt(
  key: Uint8Array,
  nonce: string,
  plain: Uint8Array | string,
  associated: string,
): Buffer {
  const start = Buffer.from(nonce, 'hex')
  const cipher = createCipheriv('aes-256-gcm', key, start, tag).setAAD(Buffer.from(associated))
  const body = typeof plain === 'string' ? cipher.update(plain, 'utf8') : cipher.update(plain)
  return Buffer.concat([start, body, cipher.final(), cipher.getAuthTag()])
}

function decrypt(key: Uint8Array, bytes: Uint8Array, associated: string): Buffer | undefined {
  const end = bytes.length - tag.authTagLength
  if (end < nonceBytes) return undefined
  const cipher = createDecipheriv('aes-256-gcm', key, bytes.subarray(0, nonceBytes), tag)
  cipher.setAAD(Buffer.from(associated)).setAuthTag(bytes.subarray(end))
  const plain = cipher.update(bytes.subarray(nonceBytes, end))
  try {
    cipher.final()
  } catch {
    return undefined
  }
  return plain
}

export const nodeCryptography: Cryptography = {
  deriveKey: (secret, salt, purpose) =>
    new Uint8Array(hkdfSync('sha256', secret, salt, purpose, 32)),
  hmac: (key, text) => createHmac('sha256', key).update(text).digest('hex'),
  encrypt: (key, nonce, text, associated) =>
    encrypt(key, nonce, text, associated).toString('base64url'),
  decrypt: (key, encrypted, associated) =>
    decrypt(key, Buffer.from(encrypted, 'base64url'), associated)?.toString('utf8'),
  encryptBytes: encrypt,
  decryptBytes: decrypt,
}
