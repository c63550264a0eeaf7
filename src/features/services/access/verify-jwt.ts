/**
 * JWT verification by jose, shared by `bearerTokens` and `jwks`. It tells a bad token, which is a reason, from keys that
 * cannot be loaded, which is an error.
 */

import type { CryptoKey, JSONWebKeySet, JWTPayload, JWTVerifyGetKey, JWTVerifyOptions } from 'jose'
import { describeError } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError, UnavailableError } from '../../../core/errors/errors.ts'
import { requireNumber } from '../../../core/options/arguments.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'

type Refusal = { readonly reason: string }

/** Only signatures by a private key: a service that can verify must not be able to issue. */
export const asymmetricAlgorithms: string[] = ['RS', 'PS', 'ES']
  .flatMap((family) => [256, 384, 512].map((bits) => family + bits))
  .concat('EdDSA', 'Ed25519')
const clockToleranceSeconds = 30
/** A header of this length still fits into a call together with the trace headers. */
const headerLengthMax = 8_000
const bearer = /^Bearer ([\w-]+\.[\w-]+\.[\w-]+)$/i
/** Faults of the token. Any other failure to find a key is one of the key set. */
const noSuchKey = /^ERR_(JWKS_(NO|MULTIPLE)_MATCHING_KEY|JOSE_NOT_SUPPORTED)/
const jose = openOnce(() => import('jose'))

export const codeOf = (error: unknown): string => describeError(error).code ?? ''

/** Rejects if `set` is not a JWK Set. */
export async function keyFinder(set: unknown): Promise<JWTVerifyGetKey> {
  return (await jose()).createLocalJWKSet(set as JSONWebKeySet)
}

/** @throws {InvalidArgumentError} the set is empty, or has a private key or a shared secret. */
export function staticKeys(
  subject: string,
  set: { readonly keys: readonly object[] },
  expected: string,
): JWTVerifyGetKey {
  const keys: readonly Record<string, unknown>[] = Array.isArray(set?.keys) ? set.keys : []
  const arePublic = keys.every((key) => typeof key?.kty === 'string' && !('d' in key || 'k' in key))
  if (keys.length === 0 || !arePublic) {
    throw new InvalidArgumentError(`${subject} are not public keys; expected ${expected}`)
  }
  const finder = openOnce(() => keyFinder(set))
  return async (header, token) => (finder.current ?? (await finder()))(header, token)
}

/** @throws {UnavailableError} the keys could not be loaded. */
export async function verifyClaims(
  authorization: string | undefined,
  wallMs: number,
  findKey: JWTVerifyGetKey,
  rules: Pick<JWTVerifyOptions, 'issuer' | 'audience' | 'algorithms'>,
): Promise<{ readonly claims: JWTPayload } | Refusal> {
  requireNumber('wallMs', wallMs, 0, 8.64e15)
  const fits = typeof authorization === 'string' && authorization.length <= headerLengthMax
  const token = fits && bearer.exec(authorization)?.[1]
  if (!token) return { reason: 'no bearer token' }
  const { jwtVerify } = jose.current ?? (await jose())
  const getKey: JWTVerifyGetKey = async (...args) => {
    try {
      return await findKey(...args)
    } catch (cause) {
      if (noSuchKey.test(codeOf(cause))) throw cause
      throw new UnavailableError('the keys for tokens could not be loaded', { cause })
    }
  }
  const options = {
    ...rules,
    requiredClaims: ['exp'],
    currentDate: new Date(wallMs),
    clockTolerance: clockToleranceSeconds,
  }
  try {
    const { payload } = await jwtVerify(token, getKey, options).catch((error: unknown) =>
      withEachKey(error, (key) => jwtVerify(token, key, options)),
    )
    return { claims: payload }
  } catch (error) {
    if (error instanceof UnavailableError) throw error
    const { code = 'a malformed token', claim } = error as { code?: string; claim?: string }
    return { reason: claim === undefined ? code : `${code}: ${claim}` }
  }
}

/** During a rotation, a token without `kid` fits several keys. jose's error lists them. */
async function withEachKey<Result>(
  error: unknown,
  verify: (key: CryptoKey) => Promise<Result>,
): Promise<Result> {
  if (codeOf(error) !== 'ERR_JWKS_MULTIPLE_MATCHING_KEYS') throw error
  let last = error
  for await (const key of error as AsyncIterable<CryptoKey>) {
    try {
      return await verify(key)
    } catch (failure) {
      if (codeOf(failure) !== 'ERR_JWS_SIGNATURE_VERIFICATION_FAILED') throw failure
      last = failure
    }
  }
  throw last
}

export function toIdentity(
  { sub }: JWTPayload,
  scopes: readonly string[],
): { readonly subject: string; readonly scopes: readonly string[] } | Refusal {
  if (typeof sub !== 'string' || !/^\P{C}{1,255}$/u.test(sub)) return { reason: 'no usable sub' }
  return { subject: sub, scopes }
}
