/**
 * Authorizes the calls of services and of a gateway's service routes: by a token if the call has one, and otherwise by the
 * certificate of its connection.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { ConfigurationError } from '../../../core/errors/errors.ts'
import { requireFunction } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Procedures } from '../rpc/service.ts'
import { type Allow, isTokenEntry, parseAllowList } from './allow-list.ts'
import type { BearerTokens } from './bearer-tokens.ts'
import { getRefusalReporter } from './refusals.ts'

export interface AccessOptions {
  readonly service: string
  readonly procedures: readonly string[]
  readonly hasCertificates: boolean
  readonly allow: Allow<Procedures> | undefined
  readonly tokens: BearerTokens | undefined
}

export interface Peer {
  /** The first name in its certificate. */
  readonly caller?: string | undefined
  /** The address without a port. Refusals are counted under it if the peer has no name. */
  readonly host: string
}

export type Access =
  | { readonly status: 'allowed' | 'forbidden'; readonly caller: string }
  | { readonly status: 'unauthenticated' }

/** A promise only if there is a token to verify; it rejects as `BearerTokens.verify` does. */
export type Authorize = (
  procedure: string,
  peer: Peer,
  authorization: string | undefined,
) => Access | Promise<Access>

/** @returns the checked list. @throws {InvalidArgumentError | ConfigurationError} */
export function requireAccess(options: AccessOptions): ReturnType<typeof parseAllowList> {
  const { service, procedures, hasCertificates, allow, tokens } = options
  const subject = `allow of "${service}"`
  const allowed = parseAllowList(subject, allow, procedures)
  if (tokens !== undefined) requireFunction(`tokens.verify of "${service}"`, tokens?.verify)
  if (allow !== undefined && !hasCertificates && tokens === undefined) {
    throw new ConfigurationError(
      `${subject} lists callers, but callers are not authenticated; expected holdfast({ tls }) or tokens`,
    )
  }
  for (const entry of [...allowed.values()].flatMap((entries) => [...entries])) {
    if (isTokenEntry(entry) ? tokens !== undefined : hasCertificates) continue
    const expected = isTokenEntry(entry) ? 'tokens: bearerTokens(…)' : `"token:${entry}"`
    throw new ConfigurationError(
      `${subject} names "${entry}", which cannot be authenticated here; expected ${expected}`,
    )
  }
  return allowed
}

/**
 * @returns `undefined` if callers are not authenticated.
 * @throws as `requireAccess`.
 */
export function accessControl(node: HoldfastNode, options: AccessOptions): Authorize | undefined {
  const allowed = requireAccess(options)
  const { service, hasCertificates, tokens } = options
  if (!hasCertificates && tokens === undefined) return undefined
  const reportRefusal = getRefusalReporter(node)

  function decide(procedure: string, caller: string, entries: readonly string[]): Access {
    const list = allowed.get(procedure)
    if (entries.some((entry) => list?.has(entry))) return { status: 'allowed', caller }
    reportRefusal({ service, procedure, caller })
    return { status: 'forbidden', caller }
  }

  function unauthenticated(procedure: string, { caller, host }: Peer, reason: string): Access {
    reportRefusal({ service, procedure, caller: caller ?? `address:${host}` }, reason)
    return { status: 'unauthenticated' }
  }

  async function verifyToken(verifier: BearerTokens, procedure: string, authorization: string) {
    try {
      return await verifier.verify(authorization, node.runtime.clock.wallMs(), node)
    } catch (error) {
      node.observer.event('callFailed', { service, procedure, ...errorFields(error) })
      throw error
    }
  }

  return (procedure, peer, authorization) => {
    if (tokens === undefined || authorization === undefined) {
      if (peer.caller === undefined) return unauthenticated(procedure, peer, 'no token')
      return decide(procedure, peer.caller, isTokenEntry(peer.caller) ? [] : [peer.caller])
    }
    // The certificate adds nothing: a gateway must not lend its own permissions to a user.
    return verifyToken(tokens, procedure, authorization).then((identity) => {
      if ('reason' in identity) return unauthenticated(procedure, peer, identity.reason)
      const caller = `token:${identity.subject}`
      const scopes = identity.scopes.map((scope) => `scope:${scope}`)
      return decide(procedure, caller, [caller, 'token:*', ...scopes])
    })
  }
}
