/**
 * Tokens of an identity provider: JWTs that are verified against its JSON Web Key Set (RFC 7517), with the claims in
 * which providers differ as options.
 */
import type { JWTPayload } from 'jose'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireList,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { BearerTokens, TokenIdentity } from './bearer-tokens.ts'
import { type KeyCache, keyCache } from './key-cache.ts'
import { downloadKeySet, requireKeyUrl } from './key-download.ts'
import { asymmetricAlgorithms, staticKeys, toIdentity, verifyClaims } from './verify-jwt.ts'

export interface JwksOptions {
  /**
   * The required `iss` claim, compared exactly. 1 to 1,000 characters. Without `url` and `keys`, the keys are found
   * through its `/.well-known/openid-configuration`.
   */
  readonly issuer: string
  /** A token must be issued for this audience, or for one of up to 20. */
  readonly audience: string | readonly string[]
  /** The URL of the JWK Set, in place of discovery. */
  readonly url?: string | URL
  /** A fixed JWK Set of public keys, in place of a download. */
  readonly keys?: { readonly keys: readonly object[] }
  /**
   * The accepted signature algorithms: RS, PS or ES with 256, 384 or 512, `EdDSA` or `Ed25519`.
   * @defaultValue ['RS256', 'ES256']
   */
  readonly algorithms?: readonly string[]
  /**
   * The claim that is compared with `audience`. Access tokens of Amazon Cognito need `'client_id'`.
   * @defaultValue 'aud'
   */
  readonly audienceClaim?: 'aud' | 'client_id' | 'azp'
  /** Further claims that must have exactly these values, such as `{ token_use: 'access' }`. */
  readonly claims?: Readonly<Record<string, string | number | boolean>>
  /**
   * The 1 to 20 claims whose values `scope:…` in `allow` matches. Each holds a list, or words separated by spaces. A dot
   * reaches into an object: `'realm_access.roles'`.
   * @defaultValue ['scope', 'scp']
   */
  readonly scopeClaims?: readonly string[]
  /**
   * How long downloaded keys are used before the next download, and so how long a withdrawn key still works. 1_000 to
   * 86_400_000.
   * @defaultValue 600_000
   */
  readonly cacheMs?: number
  /**
   * The minimum time between two downloads that an unknown `kid` causes. 0 to 3_600_000.
   * @defaultValue 30_000
   */
  readonly cooldownMs?: number
  /**
   * How long after `cacheMs` the cached keys are still used while downloads fail. 0 to 604_800_000.
   * @defaultValue 3_600_000
   */
  readonly staleMs?: number
  /**
   * The time limit of a download, including discovery. 1 to 60_000.
   * @defaultValue 5_000
   */
  readonly timeoutMs?: number
  /**
   * Whether keys must come over `https:`, except from loopback. `false` is for a network that you trust, such as a service mesh.
   * @defaultValue true
   */
  readonly tls?: boolean
}

export interface JwksIdentity extends TokenIdentity {
  /** The whole verified payload. */
  readonly claims: Readonly<Record<string, unknown>>
}

export interface JwksTokens extends BearerTokens {
  /** Verifies the token in an `Authorization` header. */
  verify(
    authorization: string | undefined,
    wallMs: number,
    node?: HoldfastNode,
  ): Promise<JwksIdentity | { readonly reason: string }>
}

const names = optionNames<JwksOptions>(
  {
    issuer: true,
    audience: true,
    url: true,
    keys: true,
    algorithms: true,
    audienceClaim: true,
    claims: true,
    scopeClaims: true,
    cacheMs: true,
    cooldownMs: true,
    staleMs: true,
    timeoutMs: true,
    tls: true,
  },
  {
    jwksUri: 'url',
    jwksUrl: 'url',
    jwks: 'keys',
    issuerBaseURL: 'issuer',
    cacheMaxAge: 'cacheMs',
    cooldownDuration: 'cooldownMs',
    timeoutDuration: 'timeoutMs',
  },
)

/**
 * Creates a verifier for the JWTs of an identity provider, such as Auth0, Keycloak, Amazon Cognito or Microsoft Entra.
 * Pass it as `tokens` to `serve` or to a gateway's service route.
 *
 * The provider's keys are downloaded with the first token, cached, and downloaded again when a token names an unknown
 * `kid`. If they cannot be loaded, a call fails as `unavailable`, not as unauthenticated.
 *
 * @example
 * const tokens = jwks({ issuer: 'https://login.example/realms/shop', audience: 'till' })
 * const till = service('till', { procedures: { buy: procedure() } })
 * serve(node, till, { buy() {} }, { tokens, allow: { buy: ['scope:buy'] } })
 */
export function jwks(options: JwksOptions): JwksTokens {
  requireObject('options of jwks', options, ['issuer', 'audience'])
  const { issuer, audienceClaim = 'aud', claims = {} } = options
  const {
    algorithms: allowedAlgorithms = ['RS256', 'ES256'],
    scopeClaims: named = ['scope', 'scp'],
  } = options
  requireText('issuer of jwks', issuer, 1_000)
  const audience = requireTexts('audience', [options.audience].flat())
  const algorithms = requireTexts('algorithms', allowedAlgorithms)
  for (const item of algorithms) requireOneOf('an algorithm of jwks', item, asymmetricAlgorithms)
  requireOneOf('audienceClaim of jwks', audienceClaim, ['aud', 'client_id', 'azp'])
  const scopeClaims = requireTexts('scopeClaims', named)
  const required = requiredClaims(claims)
  const keysAt = keySource(options)
  const rules = { issuer, algorithms, ...(audienceClaim === 'aud' && { audience }) }

  function wrongClaim(payload: JWTPayload): string | undefined {
    if (audienceClaim !== 'aud' && !audience.includes(payload[audienceClaim] as string))
      return audienceClaim
    return required.find(([name, value]) => claimAt(payload, name) !== value)?.[0]
  }

  requireKnownOptions('jwks()', options, names)
  return {
    async verify(authorization, wallMs, node) {
      const result = await verifyClaims(authorization, wallMs, keysAt(wallMs, node), rules)
      if ('reason' in result) return result
      const wrong = wrongClaim(result.claims)
      if (wrong !== undefined) return { reason: `ERR_JWT_CLAIM_VALIDATION_FAILED: ${wrong}` }
      const scopes = scopeClaims.flatMap((name) => parseScopes(claimAt(result.claims, name)))
      const identity = toIdentity(result.claims, [...new Set(scopes)])
      return 'reason' in identity ? identity : { ...identity, claims: result.claims }
    },
  }
}

function requireTexts(option: string, texts: readonly string[]): string[] {
  requireList(`${option} of jwks`, texts, 20)
  for (const text of texts) requireText(`${option} of jwks`, text, 1_000)
  return [...texts]
}

/** An `undefined` from a missing setting is refused: it would accept the tokens that lack the claim. */
function requiredClaims(claims: NonNullable<JwksOptions['claims']>): [string, unknown][] {
  requireOptions('claims of jwks', claims)
  const entries = Object.entries(claims)
  for (const [name, value] of entries) {
    if (['string', 'number', 'boolean'].includes(typeof value)) continue
    throw new InvalidArgumentError(
      `claims.${name} of jwks is ${shownValue(value)}; expected a string, a number or a boolean`,
    )
  }
  return entries
}

function keySource(options: JwksOptions): KeyCache {
  const { issuer, keys, cacheMs = 600_000, cooldownMs = 30_000 } = options
  const { staleMs = 3_600_000, timeoutMs = 5_000, tls = true } = options
  requireBoolean('tls of jwks', tls)
  const url = options.url instanceof URL ? options.url.href : options.url
  requireInteger('cacheMs of jwks', cacheMs, 1_000, 86_400_000)
  requireInteger('cooldownMs of jwks', cooldownMs, 0, 3_600_000)
  requireInteger('staleMs of jwks', staleMs, 0, 604_800_000)
  requireInteger('timeoutMs of jwks', timeoutMs, 1, 60_000)
  if (keys !== undefined) {
    if (url !== undefined)
      throw new InvalidArgumentError('jwks has both url and keys; expected at most one of them')
    const find = staticKeys('keys of jwks', keys, '{ keys: [jwk] }')
    return () => find
  }
  if (url === undefined) requireKeyUrl('issuer of jwks', issuer, tls, ', or the option url or keys')
  else requireKeyUrl('url of jwks', url, tls)
  const download = () => downloadKeySet({ issuer, url, timeoutMs, tls })
  return keyCache({ issuer, cacheMs, cooldownMs, staleMs, download })
}

/** A name may itself have dots, as Auth0's `https://shop.example/roles` has, so the longest one counts at each level. */
function claimAt(holder: unknown, path: string): unknown {
  if (typeof holder !== 'object' || holder === null) return undefined
  for (let end = path.length; end > 0; end = path.lastIndexOf('.', end - 1)) {
    const name = path.slice(0, end)
    if (!Object.hasOwn(holder, name)) continue
    const value = (holder as JWTPayload)[name]
    return end === path.length ? value : claimAt(value, path.slice(end + 1))
  }
  return undefined
}

function parseScopes(claim: unknown): string[] {
  const values: unknown = typeof claim === 'string' ? claim.split(' ') : claim
  return Array.isArray(values)
    ? values.filter((item) => typeof item === 'string' && item !== '')
    : []
}
