/**
 * The scope of an idempotency key whose request has no owner. It should stay the same for every retry, because a retry in
 * another scope does not get the stored response.
 *
 * The scope is the first of these that the request has, and becomes part of the stored id:
 *
 *   claimed   the user that `Authorization` names, which nothing here has verified
 *   user      the user that the application's authentication has left on the request
 *   guest     the session of a visitor who has not logged in
 *   caller    the credentials, cookies or address that `identifyCaller` finds. A random key needs no such scope.
 *
 * A scope can be forged or shared, so it does not by itself release a response. The retry must also match the `proof`, and
 * where nothing identifies the caller, the `sender`.
 */

import { createHash } from 'node:crypto'
import { isHoldfastError } from '../../core/errors/errors.ts'
import {
  claimedUser,
  identifyCaller,
  otherCookies,
  randomUuid,
} from '../../features/services/http/caller.ts'
import { parseIpAddress } from '../../features/services/http/client-address.ts'
import { senderHeaders } from '../../features/services/http/sender-headers.ts'
import type { Peer } from './client-address.ts'
import type { Exchange } from './exchange.ts'

/** A user that the request names. Part of a stored format. Only users from the same source can be told apart. */
export interface KeyUser {
  readonly source: string
  readonly digest: string
}

export interface KeyScope {
  readonly id: string
  readonly user: KeyUser | undefined
  /** The request has no credential. */
  readonly isAnonymous: boolean
  /** What a retry must have in common with the first request, besides `Authorization`. */
  readonly proof: string | undefined
  /** A hash of the headers that a replay needs. Only if neither a user nor a random key tells the callers apart. */
  readonly sender?: string | undefined
}

export async function unownedScope(exchange: Exchange, key: string): Promise<KeyScope> {
  const guest = await exchange.state.identifySession?.()
  const { peer, user } = exchange.sender()
  // The cookie of a guest session changes when it is renewed.
  const header = (name: string) => (guest && name === 'cookie' ? undefined : exchange.header(name))
  const caller = identifyCaller(header, key, stableAddress(peer))
  const scopes = {
    claimed: claimedUser(header('authorization') ?? ''),
    user: userIdOf(user),
    guest: guest || undefined,
    // No other caller picks this key, so a new credential is a retry. The proof answers it with 422, not with a second run.
    caller: randomUuid.test(key) ? undefined : caller.scope,
  }
  const scope = Object.entries(scopes).find(([, value]) => value !== undefined) ?? []
  // `Authorization` is compared anyway, so a request that has no other credential needs no proof.
  const isAllInHeader = scopes.claimed !== undefined && !guest && caller.proof === undefined
  const proof = isAllInHeader ? undefined : JSON.stringify([scope, guest, caller.proof])
  // All users of a site may share the password of `Basic`.
  const hasJwt = scopes.claimed !== undefined && !/^basic /i.test(header('authorization') ?? '')
  const isKnown = hasJwt || scopes.user !== undefined || Boolean(guest) || randomUuid.test(key)
  return {
    id: storedId(undefined, key, ...scope),
    user: keyUser({
      claimed: scopes.claimed,
      user: scopes.user,
      credential: scopes.caller && caller.user,
    }),
    isAnonymous: !(guest || caller.proof || header('authorization') || scopes.user),
    proof,
    sender: isKnown ? undefined : hashSender(exchange, key),
  }
}

function hashSender(exchange: Exchange, key: string): string {
  const names = exchange.headerNames().filter((name) => name !== 'cookie')
  const headers = senderHeaders(names, (name) => exchange.header(name))
  return storedId(key, JSON.stringify([headers, otherCookies(exchange.header('cookie'))]))
}

/** @param names the user's name by its source. The first that is known counts. */
export function keyUser(names: Record<string, string | undefined>): KeyUser | undefined {
  const [source, name] = Object.entries(names).find(([, value]) => value !== undefined) ?? []
  return source === undefined ? undefined : { source, digest: storedId(name) }
}

/** Passport, NestJS guards and most authentication plugins leave such an object. */
function userIdOf(user: unknown): string | undefined {
  const { id, sub, userId } = Object(user)
  const userKey = [id, sub, userId].find((value) => /string|number|bigint/.test(typeof value))
  return userKey === undefined || userKey === '' ? undefined : String(userKey)
}

/** Without a trusted proxy the header counts all the same, because a retry may come through another proxy. */
function stableAddress({ address, trusted, forwardedFor }: Peer): string {
  if (trusted !== undefined && trusted !== address) return trusted
  return parseIpAddress(forwardedFor?.split(',')[0] ?? '') ?? address ?? ''
}

/** The id under which a key is stored. Its parts are a format. */
export function storedId(...parts: readonly (string | undefined)[]): string {
  return digest(JSON.stringify(parts)).slice(0, 32)
}

export function digest(content: string | Uint8Array): string {
  return createHash('sha256').update(content).digest('hex')
}

export function isReused(error: unknown): boolean {
  return isHoldfastError(error) && error.code === 'id-reused'
}
