/**
 * Sessions: what a server remembers about a visitor between requests, in all processes together.
 *
 * Promised: parallel changes all survive, and no late request brings back a session that has ended. Not promised:
 * more than the engine keeps. An engine that forgets a write at a failover can forget a logout.
 */

import { InvalidArgumentError } from '../../errors.ts'
import {
  requireFunction,
  requireGiven,
  requireInteger,
  requireNode,
  requireText,
  shownValue,
} from '../../ports/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { reportKeptOptions } from '../../ports/options/kept-options.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import type { AsJson, IfJsonChanges, PlainJson } from '../../ports/values/codec.ts'
import { requireVersioned, type VersionedOptions } from '../../ports/versioned.ts'
import { central, type SessionStore } from './session-store.ts'
import { sessionsPart } from './sessions-part.ts'

export interface Session<Data> {
  /** A secret. With `sealedCookie` and `jwt` any call may give a new one: always send the latest to the client. */
  readonly id: string
  readonly data: Data
  readonly owner: string | undefined
}

export interface SessionsOptions<Data, Input = unknown> extends VersionedOptions<Data, Input> {
  /** It ends after this long without use, or up to a tenth later. 1_000 to 400 days. */
  readonly idleMs: number
  /** It ends this long after the login, however much it is used. 1_000 to 400 days. Default: 30 days, or `idleMs` if longer. */
  readonly ageMaxMs?: number
  /** Whose session it is: 1 to 200 characters, or `undefined` for a guest. Needed for `deleteAll`. */
  readonly owner?: (data: Data) => string | undefined
  /** Default `central()`. */
  readonly store?: SessionStore
}

/** `undefined` means that the id is unknown, changed, expired or logged out. The event `sessionRefused` says which. */
export interface Sessions<Data, Input = Data> {
  readonly name: string
  readonly ageMaxMs: number
  /** @param data JSON of at most 65_536 characters. In a token about 2_500 bytes have room. */
  create(data: Input): Promise<Session<Data>>
  /** Counts as use. @throws `schema-mismatch`, `format-too-new`: the session stays as it is. */
  get(id: string): Promise<Session<Data> | undefined>
  /**
   * @param change runs again if another process was faster. It must keep the owner.
   * @throws `outcome-unknown`: the change may be stored, so read before you repeat it.
   */
  update(id: string, change: (data: Data) => Input): Promise<Session<Data> | undefined>
  /**
   * Gives the session a new id and makes the change in the same step: at every login and change of privileges. For
   * ten seconds the old id can still log out and read the data as it was before. It never sees the change.
   */
  renew(id: string, change?: (data: Data) => Input): Promise<Session<Data> | undefined>
  /** A name of the session that stays when its id changes. It is no secret, and does not say that the session is valid. */
  identify(id: string): Promise<string | undefined>
  /** Safe to repeat. */
  delete(id: string): Promise<void>
  /** Logs an owner out everywhere with one write, however many sessions there are. Safe to repeat. */
  deleteAll(owner: string): Promise<void>
}

const dayMs = 86_400_000
/** Browsers keep no cookie longer. */
const lifeMsMax = 400 * dayMs

const sessionsNames = optionNames<SessionsOptions<unknown>>(
  {
    schema: true,
    version: true,
    upgrade: true,
    codec: true,
    idleMs: true,
    ageMaxMs: true,
    owner: true,
    store: true,
  },
  { ttl: 'idleMs', ttlMs: 'idleMs', maxAge: 'ageMaxMs' },
)

/** Defines a kind of session. Opens nothing. @param name 1 to 60 characters. */
export function sessions<Data>(
  node: HoldfastNode,
  name: IfJsonChanges<Data, string>,
  options: SessionsOptions<Data> & PlainJson,
): Sessions<AsJson<Data>, Data>
export function sessions<Data, Input = Data>(
  node: HoldfastNode,
  name: string,
  options: SessionsOptions<Data, Input>,
): Sessions<Data, Input>
export function sessions<Data>(
  node: HoldfastNode,
  name: string,
  options: SessionsOptions<Data>,
): Sessions<Data> {
  requireNode(node)
  requireText('name of the sessions', name, 60)
  const subject = `the sessions "${name}"`
  requireGiven(`options of ${subject}`, options)
  checkOptionNames(node, subject, options, sessionsNames)
  reportKeptOptions(node, options.store)
  requireInteger(`idleMs of ${subject}`, options.idleMs, 1_000, lifeMsMax)
  const { ageMaxMs = Math.max(30 * dayMs, options.idleMs), owner, store = central() } = options
  requireInteger(`ageMaxMs of ${subject}`, ageMaxMs, 1_000, lifeMsMax)
  if (owner !== undefined) requireFunction(`owner of ${subject}`, owner)
  if (typeof store?.decode !== 'function') {
    throw new InvalidArgumentError(
      `store of ${subject} is ${shownValue(store)}; expected central(), replicated(…), sealedCookie(…) or jwt(…)`,
    )
  }
  requireVersioned(subject, options)
  return node.part('sessions', name, options, () =>
    sessionsPart(node, name, { ...options, ageMaxMs, store }),
  )
}
