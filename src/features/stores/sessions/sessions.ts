/**
 * Sessions hold a visitor's state between requests, shared by all processes.
 *
 * They are only as durable as the engine: one that loses a write in a failover can lose a logout.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireInteger,
  requireNode,
  requireObject,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { AsStored, DefaultEncoding, OnlyIfStoringChanges } from '../../../core/values/codec.ts'
import { requireVersioned } from '../../../core/values/versioned.ts'
import { central } from './session-store.ts'
import { createSessionsPart } from './sessions-part.ts'
import type { Sessions, SessionsOptions } from './types.ts'

export type { Session, SessionSummary, Sessions, SessionsOptions } from './types.ts'

const dayMs = 86_400_000
/** Browsers keep no cookie longer. */
const lifetimeMsMax = 400 * dayMs

const sessionsNames = optionNames<SessionsOptions<unknown>>(
  {
    schema: true,
    version: true,
    upgrade: true,
    writeVersion: true,
    downgrade: true,
    codec: true,
    idleMs: true,
    ageMaxMs: true,
    owner: true,
    store: true,
  },
  { ttl: 'idleMs', ttlMs: 'idleMs', maxAge: 'ageMaxMs' },
)

/**
 * Defines login sessions that all processes share.
 *
 * Concurrent updates of a session are all applied, and a late request cannot revive a session that has ended.
 *
 * @param name 1 to 60 characters.
 * @example
 * const logins = sessions<{ userId: string }>(node, 'logins', { idleMs: 1_800_000, owner: (data) => data.userId })
 * const session = await logins.create({ userId: 'ann' })
 * await logins.delete(session.id)
 */
export function sessions<Data>(
  node: HoldfastNode,
  name: string,
  options: SessionsOptions<Data> & DefaultEncoding,
  ...none: OnlyIfStoringChanges<Data>
): Sessions<AsStored<Data>, Data>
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
  requireObject(`options of ${subject}`, options, ['idleMs'])
  checkOptionNames(node, subject, options, sessionsNames)
  requireInteger(`idleMs of ${subject}`, options.idleMs, 1_000, lifetimeMsMax)
  const { ageMaxMs = Math.max(30 * dayMs, options.idleMs), owner, store = central() } = options
  requireInteger(`ageMaxMs of ${subject}`, ageMaxMs, 1_000, lifetimeMsMax)
  if (owner !== undefined) requireFunction(`owner of ${subject}`, owner)
  if (typeof store?.decode !== 'function') {
    throw new InvalidArgumentError(
      `store of ${subject} is ${shownValue(store)}; expected central(), replicated(…), sealedCookie(…) or jwt(…)`,
    )
  }
  requireVersioned(subject, options)
  return node.part('sessions', name, options, () =>
    createSessionsPart(node, name, { ...options, ageMaxMs, store }),
  )
}
