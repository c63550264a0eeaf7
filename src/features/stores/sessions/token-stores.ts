/**
 * Session tokens: the data travels with the client, encrypted (JWE, RFC 7516) or signed (JWT, RFC 7519), by jose.
 * Each store accepts one algorithm and only its own keys, whatever the header of a token asks for.
 */

import { hkdfSync } from 'node:crypto'
import type { CryptoKey, JWTPayload } from 'jose'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireList, requireObject, requireText } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import { toHex } from '../../../core/runtime/bytes.ts'
import { encodeJson } from '../../../core/values/json/encode.ts'
import { restore } from '../../../core/values/json/restore.ts'
import type { StoredValue } from '../../../core/values/versioned.ts'
import type { Claims, SessionStore } from './session-store.ts'

export interface SealedCookieOptions {
  /** 1 to 10 random strings of 32 to 1_024 characters. The first protects new tokens, and all are accepted. */
  readonly secrets: readonly string[]
}

export interface JwtOptions extends SealedCookieOptions {
  /** The `iss` claim, 1 to 200 characters. */
  readonly issuer: string
}

/** Browsers drop a cookie whose name and value have more than 4_096 bytes. */
const tokenLengthMax = 3_900
const clockToleranceSeconds = 30
const typ = 'session+jwt'

let loaded: Promise<typeof import('jose')> | undefined
const sealedNames = optionNames<SealedCookieOptions>(
  { secrets: true },
  { secret: 'secrets', password: 'secrets' },
)

const jwtNames = optionNames<JwtOptions>({ secrets: true, issuer: true }, { secret: 'secrets' })

function loadJose(): Promise<typeof import('jose')> {
  loaded ??= import('jose')
  return loaded
}

/**
 * A session store that keeps the data in an encrypted cookie (AES-256-GCM). The client can neither read nor change it.
 */
export function sealedCookie(options: SealedCookieOptions): SessionStore {
  requireObject('options of sealedCookie', options, ['secrets'])
  const keys = createKeyRing(options.secrets, (secret) => {
    const key = deriveKey(secret, 'sealed cookie', 32)
    return crypto.subtle.importKey('raw', key, 'AES-GCM', false, ['encrypt', 'decrypt'])
  })
  const header = { alg: 'dir', enc: 'A256GCM', kid: keys.newest } as const
  const accepted = {
    keyManagementAlgorithms: [header.alg],
    contentEncryptionAlgorithms: [header.enc],
  }
  requireKnownOptions('sealedCookie()', options, sealedNames)
  return {
    store: 'sealedCookie',
    carriesData: true,
    async encode(claims, { audience }) {
      const { EncryptJWT } = await loadJose()
      const token = new EncryptJWT(toPayload(claims, audience)).setProtectedHeader(header)
      return requireTokenLength(await token.encrypt(await keys.find(header)))
    },
    async decode(id, { audience }) {
      if (id.length > tokenLengthMax) return 'not-authentic'
      const { jwtDecrypt } = await loadJose()
      return jwtDecrypt(id, keys.find, { ...accepted, audience }).then(
        ({ payload, protectedHeader }) => toClaims(payload, protectedHeader.kid !== keys.newest),
        toRefusalReason,
      )
    },
  } satisfies SessionStore
}

/**
 * A session store that keeps the data in a signed JWT (HS256), which the client can read. Another service with the
 * secret can verify the token by itself, but then accepts it after a logout until it expires, about `idleMs` after it
 * was issued.
 */
export function jwt(options: JwtOptions): SessionStore {
  requireObject('options of jwt', options, ['issuer', 'secrets'])
  const { issuer } = options
  requireText('issuer', issuer, 200)
  const keys = createKeyRing(options.secrets, (secret) => {
    const algorithm = { name: 'HMAC', hash: 'SHA-256' }
    return crypto.subtle.importKey('raw', secret, algorithm, false, ['sign', 'verify'])
  })
  const header = { alg: 'HS256', typ, kid: keys.newest } as const
  const accepted = { algorithms: [header.alg], issuer, typ, requiredClaims: ['exp', 'nbf'] }
  requireKnownOptions('jwt()', options, jwtNames)
  return {
    store: 'jwt',
    carriesData: true,
    async encode(claims, { audience, nowMs, lifeMs }) {
      requireReadableByOthers(claims)
      const { SignJWT } = await loadJose()
      const times = { nbf: Math.floor(nowMs / 1_000), exp: Math.ceil((nowMs + lifeMs) / 1_000) }
      const token = new SignJWT({ ...toPayload(claims, audience), iss: issuer, ...times })
      return requireTokenLength(
        await token.setProtectedHeader(header).sign(await keys.find(header)),
      )
    },
    async decode(id, { audience, nowMs }) {
      if (id.length > tokenLengthMax) return 'not-authentic'
      const { jwtVerify } = await loadJose()
      const time = { currentDate: new Date(nowMs), clockTolerance: clockToleranceSeconds }
      return jwtVerify(id, keys.find, { ...accepted, ...time, audience }).then(
        ({ payload, protectedHeader }) => toClaims(payload, protectedHeader.kid !== keys.newest),
        toRefusalReason,
      )
    },
  } satisfies SessionStore
}

type Bytes = Uint8Array<ArrayBuffer>

interface KeyRing {
  readonly newest: string
  find(header: { readonly kid?: string | undefined }): Promise<CryptoKey>
}

function createKeyRing(
  secrets: readonly string[],
  load: (secret: Bytes) => Promise<CryptoKey>,
): KeyRing {
  // The usual messages show the value, which must not happen to a secret.
  if (typeof secrets === 'string')
    throw new InvalidArgumentError('secrets is a string; expected a list')
  requireList('secrets', secrets, 10)
  const keys = secrets.map(toKey)
  return {
    newest: keys[0]?.id ?? '',
    async find({ kid }) {
      const entry = keys.find(({ id }) => id === kid)
      if (entry === undefined) throw new InvalidArgumentError('the token names an unknown key')
      entry.key ??= load(entry.bytes)
      return entry.key
    },
  }
}

function toKey(
  secret: string,
  index: number,
): { id: string; bytes: Bytes; key?: Promise<CryptoKey> } {
  if (typeof secret !== 'string' || secret.length < 32 || secret.length > 1_024) {
    const actual = typeof secret === 'string' ? `${secret.length} characters long` : 'not a string'
    throw new InvalidArgumentError(`secrets[${index}] is ${actual}; expected 32 to 1024 characters`)
  }
  const bytes = Uint8Array.from(new TextEncoder().encode(secret))
  return { id: toHex(deriveKey(bytes, 'key id', 6)), bytes }
}

function deriveKey(secret: Bytes, purpose: string, sizeBytes: number): Bytes {
  const info = `holdfast sessions: ${purpose}`
  return new Uint8Array(hkdfSync('sha256', secret, '', info, sizeBytes))
}

/** @throws {InvalidArgumentError} another service that verifies the token would miss a part of the data. */
function requireReadableByOthers({ data }: Claims): void {
  if (data?.types === undefined) return
  const value = restore(structuredClone(data.value), data.types)
  encodeJson('the data of a JWT', value, { isForOthers: true, bigintJson: String })
}

function toPayload({ handle, secret, revision, data, owner }: Claims, aud: string): JWTPayload {
  const privateClaims = {
    sid: handle,
    sec: secret,
    rev: revision,
    ver: data?.version,
    data: data?.value,
  }
  return {
    aud,
    ...(owner !== undefined && { sub: owner }),
    ...privateClaims,
    ...(data?.types && { vty: data.types }),
    ...(data?.codec && { cdc: true }),
  }
}

function toClaims(payload: JWTPayload, hasOldKey: boolean): Claims | 'not-authentic' {
  const { sid: handle, sec: secret, rev: revision, ver: version } = payload
  if (typeof handle !== 'string' || typeof secret !== 'string') return 'not-authentic'
  if (typeof revision !== 'number' || typeof version !== 'number') return 'not-authentic'
  const data: StoredValue = {
    version,
    value: payload.data,
    ...(typeof payload.vty === 'string' && { types: payload.vty }),
    ...(payload.cdc === true && { codec: true }),
  }
  return {
    handle,
    secret,
    revision,
    data,
    hasOldKey,
    isAgeing: hasOldKey || payload.exp !== undefined,
  }
}

function toRefusalReason(error: { readonly code?: string }): 'not-authentic' | 'expired' {
  return error.code === 'ERR_JWT_EXPIRED' ? 'expired' : 'not-authentic'
}

function requireTokenLength(token: string): string {
  if (token.length <= tokenLengthMax) return token
  throw new InvalidArgumentError(
    `the session's token is ${token.length} characters long; expected at most ${tokenLengthMax}: store less data, or use central()`,
    { details: { length: token.length, lengthMax: tokenLengthMax } },
  )
}
