/**
 * Bearer tokens: the identity of a caller from a signed JWT (RFC 7519, with the rules of RFC 8725), verified by jose.
 *
 * Not promised: anybody who has a token can use it until it expires. jose works by Web Crypto, outside the simulator's
 * order of events, so tokens need real time.
 */

import type { JSONWebKeySet, JWTPayload, JWTVerifyGetKey } from 'jose'
import { describeError } from '../../errors/describe-error.ts'
import { InvalidArgumentError, UnavailableError } from '../../errors.ts'
import { requireGiven, requireNumber, requireText } from '../../ports/arguments.ts'
import { keepUnknownOptions } from '../../ports/options/kept-options.ts'
import { optionNames } from '../../ports/options/option-names.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'

const names = optionNames<BearerTokensOptions>(
  { issuer: true, audience: true, keys: true },
  { jwks: 'keys', jwksUri: 'keys', secret: 'keys' },
)

export interface BearerTokensOptions {
  /** The required `iss` claim, 1 to 1,000 characters. */
  readonly issuer: string
  /** The required `aud` claim, 1 to 1,000 characters. Tokens issued for another audience are refused. */
  readonly audience: string
  /** The issuer's public keys: a JWK Set, or jose's `createRemoteJWKSet(url)`, which follows their rotation. */
  readonly keys: { readonly keys: readonly object[] } | ((header: never, token: never) => unknown)
}

/** Verifies the `authorization` header of a call. Pass it as `tokens` to `serve` or to a service route of a gateway. */
export interface BearerTokens {
  /**
   * @param authorization the header: `Bearer …`.
   * @returns the identity, or why there is none. A reason never quotes the token.
   * @throws {UnavailableError} the keys could not be loaded.
   */
  verify(
    authorization: string,
    wallMs: number,
  ): Promise<TokenIdentity | { readonly reason: string }>
}

export interface TokenIdentity {
  readonly subject: string
  readonly scopes: readonly string[]
}

/** Only signatures by a private key: a service that can verify must not be able to issue. */
const algorithms = ['RS', 'PS', 'ES']
  .flatMap((family) => [256, 384, 512].map((bits) => family + bits))
  .concat('EdDSA', 'Ed25519')
const clockToleranceSeconds = 30
/** With a trace beside it, so long a header fits into a call. */
const headerLengthMax = 8_000
const bearer = /^Bearer ([\w-]+\.[\w-]+\.[\w-]+)$/i
/** Faults of the token. Any other failure to find a key is one of the key set. */
const noSuchKey = /^ERR_(JWKS_(NO|MULTIPLE)_MATCHING_KEY|JOSE_NOT_SUPPORTED)/
const codeOf = (error: unknown): string => describeError(error).code ?? ''

/**
 * Creates a JWT verifier for the `tokens` option of `serve` and of a gateway's service route.
 *
 * A token needs the given issuer and audience, `sub`, `exp`, and an asymmetric signature by one of the keys. Tokens
 * cannot be revoked, and are accepted until 30 seconds after they expire.
 *
 * @example
 * declare const jwk: object
 * const tokens = bearerTokens({ issuer: 'https://login.example', audience: 'shop', keys: { keys: [jwk] } })
 * const till = service('till', { procedures: { buy: procedure() } })
 * serve(node, till, { buy() {} }, { tokens, allow: { buy: ['scope:buy'] } })
 */
export function bearerTokens(options: BearerTokensOptions): BearerTokens {
  requireGiven('options of bearerTokens', options)
  const { issuer, audience, keys } = options
  requireText('issuer of bearerTokens', issuer, 1_000)
  requireText('audience of bearerTokens', audience, 1_000)
  requirePublicKeys(keys)
  const jose = openOnce(() => import('jose'))
  let find = typeof keys === 'function' ? (keys as JWTVerifyGetKey) : undefined

  return keepUnknownOptions<BearerTokens>('bearerTokens()', options, names, {
    async verify(authorization, wallMs) {
      requireNumber('wallMs', wallMs, 0, 8.64e15)
      const token = authorization?.length <= headerLengthMax && bearer.exec(authorization)?.[1]
      if (!token) return { reason: 'no bearer token' }
      const { createLocalJWKSet, jwtVerify } = await jose()
      const keyOf: JWTVerifyGetKey = async (...asked) => {
        try {
          find ??= createLocalJWKSet(keys as JSONWebKeySet)
          return await find(...asked)
        } catch (cause) {
          if (noSuchKey.test(codeOf(cause))) throw cause
          throw new UnavailableError('the keys for tokens could not be loaded', { cause })
        }
      }
      try {
        const { payload } = await jwtVerify(token, keyOf, {
          ...{ issuer, audience, algorithms, requiredClaims: ['exp'] },
          ...{ currentDate: new Date(wallMs), clockTolerance: clockToleranceSeconds },
        })
        return identityOf(payload)
      } catch (error) {
        if (error instanceof UnavailableError) throw error
        const { code = 'a malformed token', claim } = error as { code?: string; claim?: string }
        return { reason: claim === undefined ? code : `${code}: ${claim}` }
      }
    },
  })
}

function identityOf({ sub, scope }: JWTPayload): TokenIdentity | { readonly reason: string } {
  if (typeof sub !== 'string' || !/^\P{C}{1,255}$/u.test(sub)) return { reason: 'no usable sub' }
  return { subject: sub, scopes: typeof scope === 'string' ? scope.split(' ') : [] }
}

function requirePublicKeys(set: BearerTokensOptions['keys']): void {
  if (typeof set === 'function') return
  const keys: readonly Record<string, unknown>[] = Array.isArray(set?.keys) ? set.keys : []
  const arePublic = keys.every((key) => typeof key?.kty === 'string' && !('d' in key || 'k' in key))
  if (keys.length > 0 && arePublic) return
  throw new InvalidArgumentError(
    'keys of bearerTokens are not public keys; expected { keys: [jwk] } or createRemoteJWKSet(url)',
  )
}
