/**
 * Bearer tokens: the identity of a caller from a signed JWT (RFC 7519, with the rules of RFC 8725), verified by jose.
 *
 * Not promised: any holder of a token can use it until it expires. jose works by Web Crypto, outside the simulator's
 * order of events, so tokens need real time.
 */

import type { JWTVerifyGetKey } from 'jose'
import { requireObject, requireText } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { asymmetricAlgorithms, staticKeys, toIdentity, verifyClaims } from './verify-jwt.ts'

const names = optionNames<BearerTokensOptions>(
  { issuer: true, audience: true, keys: true },
  { jwks: 'keys', jwksUri: 'keys', secret: 'keys' },
)

export interface BearerTokensOptions {
  /** The required `iss` claim, 1 to 1,000 characters. */
  readonly issuer: string
  /** The required `aud` claim, 1 to 1,000 characters. Tokens issued for another audience are refused. */
  readonly audience: string
  /** The issuer's public keys: a JWK Set, or a key function of jose. For keys at a URL, use `jwks`. */
  readonly keys: { readonly keys: readonly object[] } | ((header: never, token: never) => unknown)
}

/** Verifies the `authorization` header of a call. Pass it as `tokens` to `serve` or to a service route of a gateway. */
export interface BearerTokens {
  /**
   * @param authorization the header: `Bearer …`.
   * @param node reports a failed refresh of keys that did not fail the call.
   * @returns the identity, or why there is none. A reason never quotes the token.
   * @throws {UnavailableError} the keys could not be loaded.
   */
  verify(
    authorization: string,
    wallMs: number,
    node?: HoldfastNode,
  ): Promise<TokenIdentity | { readonly reason: string }>
}

export interface TokenIdentity {
  readonly subject: string
  readonly scopes: readonly string[]
}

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
  requireObject('options of bearerTokens', options, ['issuer', 'audience', 'keys'])
  const { issuer, audience, keys } = options
  requireText('issuer of bearerTokens', issuer, 1_000)
  requireText('audience of bearerTokens', audience, 1_000)
  const findKey =
    typeof keys === 'function'
      ? (keys as JWTVerifyGetKey)
      : staticKeys('keys of bearerTokens', keys, '{ keys: [jwk] } or createRemoteJWKSet(url)')
  const rules = { issuer, audience, algorithms: asymmetricAlgorithms }

  requireKnownOptions('bearerTokens()', options, names)
  return {
    async verify(authorization, wallMs) {
      const result = await verifyClaims(authorization, wallMs, findKey, rules)
      if ('reason' in result) return result
      const { scope } = result.claims
      return toIdentity(result.claims, typeof scope === 'string' ? scope.split(' ') : [])
    },
  }
}
