/**
 * The operations on sessions, for every store. Each takes effect in one write of one record, so a crash leaves no
 * session half renewed.
 *
 * The id that a client presents decodes to `Claims`: a handle, which finds the record and never changes, and a secret,
 * which `renew` replaces. The record has the digest of the secret (`proof`). For `graceMs` it also has the `previous`
 * one, which can still read the data from before the renewal, but cannot write. `session-record.ts` explains the
 * revisions of ids that carry the data.
 *
 * Logging out everywhere raises the owner's epoch, and a record with an older epoch is dead. If a deploy changes the
 * option `owner`, a session has a second owner, its alias, whose logout ends it too.
 */

import { InvalidArgumentError, isHoldfastError } from '../../../core/errors/errors.ts'
import { requireFunction, requireLength, shownValue } from '../../../core/options/arguments.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { orderByKey } from '../../../core/runtime/lifecycle/calls/key-order.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import {
  type StoredValue,
  type ValueUpdate,
  versionedValues,
} from '../../../core/values/versioned.ts'
import { createOwnerOperations } from './owner-operations.ts'
import { deriveOwner, deriveStoredOwner } from './session-owner.ts'
import {
  addRevision,
  digest,
  firstRevision,
  identifierOf,
  markUsed,
  type SessionRecord,
  withAlias,
} from './session-record.ts'
import { createSessionRecords, type RefusalReason, type SessionLookup } from './session-records.ts'
import type { Claims, SessionStore } from './session-store.ts'
import { repeatRenewal, type Session, type Sessions, type SessionsOptions } from './types.ts'
import { createWriteQueue } from './write-queue.ts'

/** The grace period for requests that were in flight during a `renew`. */
const graceMs = 10_000
const dataLengthMax = 65_536

type Secrets = Pick<Claims, 'handle' | 'secret'>

interface Content<Data> extends Omit<Session<Data>, 'id'> {
  readonly stored: StoredValue
}

interface OpenSession<Data> extends SessionLookup {
  readonly value: Data
  /** The owner that this process's `owner` option derives from the data. It takes precedence over the stored one. */
  readonly derivedOwner: string | undefined
}

/** Computes the next secrets and record of a session. */
type Transition<Data> = (
  claims: Claims,
  lookup: OpenSession<Data>,
  content: Content<Data>,
) => Promise<readonly [Secrets, SessionRecord]>

export function createSessionsPart<Data>(
  node: HoldfastNode,
  name: string,
  options: SessionsOptions<Data> & { readonly ageMaxMs: number; readonly store: SessionStore },
): Sessions<Data> & Part & { readonly [repeatRenewal]: unknown } {
  const { runtime, observer } = node
  const { idleMs, ageMaxMs, store } = options
  const subject = `a session of "${name}"`
  const audience = `${node.namespace}/${name}`
  const customStorage = store.storage?.(node, name)
  const records = createSessionRecords(node, name, customStorage, options)
  const { values, encodeContent, encodeChange, decodeContent } = createContentCodec(
    subject,
    options,
  )
  /** Runs this process's writes of one session in turn, and repeats one that returns `conflict`. */
  const serialize = createWriteQueue(runtime, subject)
  /** Tokens are verified on the thread pool, where a later write could overtake an earlier one. */
  const inOrder = orderByKey()
  const calls = trackCalls(node, `the sessions "${name}"`)
  const lifecycle = createLifecycle(`the sessions "${name}"`, { drain: calls.drain })
  const touches = trackOutage(node, {
    task: `extension of sessions "${name}"`,
    signal: lifecycle.signal,
  })
  const nowMs = (): number => Math.floor(runtime.clock.wallMs())
  const randomId = (): string => runtime.random.id('session-id')

  function reportRefusal(reason: RefusalReason): undefined {
    observer.count('sessionsRefused', { name, reason })
    observer.event('sessionRefused', { name, reason })
  }

  async function decode(id: string): Promise<Claims | undefined> {
    requireId(subject, id)
    const claims = await store.decode(id, { audience, nowMs: nowMs(), lifeMs: idleMs })
    return typeof claims === 'string' ? reportRefusal(claims) : claims
  }

  function encode(
    secrets: Secrets,
    record: SessionRecord,
    data: StoredValue,
    owner = record.owner,
  ): Promise<string> {
    const claims = { ...secrets, revision: record.tokens?.newest ?? 0, data, owner }
    return store.encode(claims, { audience, nowMs: record.usedMs, lifeMs: records.ttlMs(record) })
  }

  /** Adds the owner that the data has under the present options. @returns `undefined` if that owner has logged out. */
  async function open(lookup: SessionLookup, value: Data): Promise<OpenSession<Data> | undefined> {
    const derivedOwner = deriveStoredOwner(subject, options.owner, value)
    if (await records.isAliasLoggedOut(lookup, derivedOwner)) return reportRefusal('logged-out')
    return { ...lookup, value, derivedOwner, owner: derivedOwner ?? lookup.owner }
  }

  async function createRecord(
    secret: string,
    content: Content<Data>,
    before?: SessionLookup,
  ): Promise<SessionRecord> {
    const usedMs = nowMs()
    // An unchanged owner keeps its epoch and age, so that a renewal cannot survive a concurrent logout.
    const { owner, epoch, aliases, loginMs } =
      before !== undefined && before.owner === content.owner
        ? withAlias(before.record, content.owner)
        : { ...(await records.ownership(content.owner)), aliases: undefined, loginMs: usedMs }
    const revision = firstRevision(content.stored, store.carriesData)
    return { proof: digest(secret), owner, epoch, aliases, loginMs, usedMs, ...revision }
  }

  const applyUpdate: Transition<Data> = async (claims, session, { stored, owner }) => {
    if (owner === session.derivedOwner) {
      const used = markUsed(withAlias(session.record, owner), claims.revision, nowMs())
      return [claims, addRevision(used, stored)]
    }
    throw new InvalidArgumentError(
      `update gives ${subject} another owner; expected renew(id, change), which also changes the id`,
    )
  }

  const applyRenewal: Transition<Data> = async ({ handle }, lookup, content) => {
    const secret = randomId()
    const { proof, owner, epoch } = lookup.record
    const previous = { proof, owner, epoch, data: lookup.data, untilMs: nowMs() + graceMs }
    return [
      { handle, secret },
      { ...(await createRecord(secret, content, lookup)), previous },
    ]
  }

  /** The compare-and-set of `update` and `renew`. @returns `undefined` if the id is not the session's current one. */
  async function write(
    id: string,
    change: ((data: Data) => Data) | undefined,
    transition: Transition<Data>,
  ) {
    if (change !== undefined || transition === applyUpdate)
      requireFunction(`change of ${subject}`, change)
    const claims = await inOrder(id, () => decode(id))
    if (claims === undefined) return undefined
    return serialize<Session<Data> | undefined>(claims.handle, async () => {
      const lookup = await records.find(claims)
      if (typeof lookup === 'string') return reportRefusal(lookup)
      if (lookup.status !== 'current') return reportRefusal(lookup.status)
      const pending = await values.beginUpdate([lookup.data])
      const opened = await open(lookup, pending.value as Data)
      if (opened === undefined) return undefined
      // Data that only another schema knows may be a privilege, which must not outlast a renewal unseen.
      const keepsUnknown = transition === applyUpdate
      const content = await (change
        ? encodeChange(pending, change(opened.value), keepsUnknown)
        : decodeContent(lookup.data))
      const [secrets, record] = await transition(claims, opened, content)
      const next = await encode(secrets, record, content.stored, content.owner)
      if (!(await records.put(claims.handle, record, lookup.version))) return 'conflict'
      return { id: next, data: content.data, owner: content.owner }
    })
  }

  async function create(content: Content<Data>, before?: SessionLookup): Promise<Session<Data>> {
    const secrets = { handle: randomId(), secret: randomId() }
    const record = await createRecord(secrets.secret, content, before)
    const id = await encode(secrets, record, content.stored)
    await records.put(secrets.handle, record, 'absent')
    observer.count('sessionsCreated', { name })
    return { id, data: content.data, owner: content.owner }
  }

  /**
   * Answers a `renew` that has lost to an equal one, as when a login form is submitted twice. The record has only the
   * digest of the winner's id, so the repeat gets a session of its own.
   */
  async function repeat(id: string, change: (data: Data) => Data) {
    const claims = await decode(id)
    const lookup = claims && (await records.find(claims))
    if (typeof lookup !== 'object' || lookup.status !== 'renewed') return undefined
    const pending = await values.beginUpdate([lookup.data])
    const opened = await open(lookup, pending.value as Data)
    if (opened === undefined) return undefined
    const content = await encodeChange(pending, change(opened.value), false)
    if (!isSameRenewal(opened, content)) return undefined
    // It shares the epoch of the first, so that it cannot survive a concurrent logout.
    return create(content, { ...lookup, owner: lookup.record.owner })
  }

  /**
   * Extends the session's life if that is due. A failure changes nothing about the read, and the next request tries
   * again.
   */
  async function touch(
    claims: Claims,
    { record, version, owner }: SessionLookup,
  ): Promise<SessionRecord> {
    const aliased = withAlias(record, owner)
    if (aliased === record && !records.needsTouch(record, nowMs())) return record
    const touched = markUsed(aliased, claims.revision, nowMs())
    const next = claims.isAgeing ? addRevision(touched) : touched
    try {
      return (await touches.track(records.put(claims.handle, next, version))) ? next : record
    } catch (error) {
      if (!isHoldfastError(error)) throw error
      return record
    }
  }

  async function get(id: string): Promise<Session<Data> | undefined> {
    const claims = await decode(id)
    if (claims === undefined) return undefined
    const lookup = await records.find(claims)
    if (typeof lookup === 'string') return reportRefusal(lookup)
    if (lookup.status === 'replayed') {
      // Two clients have this session, and either may be the thief.
      await remove(claims)
      return reportRefusal('replayed')
    }
    const opened = await open(lookup, await values.read(lookup.data))
    const isCurrent = lookup.status === 'current'
    // Removed, because a process with an earlier option `owner` would still accept it.
    if (opened === undefined) return isCurrent ? remove(claims) : undefined
    const { value: data, owner } = opened
    if (!isCurrent) return { id, data, owner }
    const record = await touch(claims, opened)
    const needsNewId = claims.hasOldKey || claims.revision < (record.tokens?.newest ?? 0)
    return { id: needsNewId ? await encode(claims, record, lookup.data, owner) : id, data, owner }
  }

  function remove(claims: Claims): Promise<undefined> {
    return serialize<undefined>(claims.handle, async () => {
      const lookup = await records.find(claims)
      if (typeof lookup === 'string') return undefined
      return (await records.delete(digest(claims.handle), lookup.version)) ? undefined : 'conflict'
    })
  }

  const hasOwners = options.owner !== undefined
  return {
    ...lifecycle.running,
    ...createOwnerOperations({ name, hasOwners, records, serialize, calls, readData: values.read }),
    name,
    ageMaxMs,
    create: (input) => calls.run(async () => create(await encodeContent(input))),
    [repeatRenewal]: (id: string, change: (data: Data) => Data) =>
      calls.run(() => repeat(id, change)),
    get: (id) => calls.run(() => get(id)),
    update: (id, change) => calls.run(() => write(id, change, applyUpdate)),
    renew: (id, change) => calls.run(() => write(id, change, applyRenewal)),
    async identify(id) {
      requireId(subject, id)
      const claims = await store.decode(id, { audience, nowMs: nowMs(), lifeMs: idleMs })
      return typeof claims === 'string' ? undefined : identifierOf(claims.handle)
    },
    delete: (id) =>
      calls.run(async () => {
        const claims = await inOrder(id, () => decode(id))
        if (claims !== undefined) await remove(claims)
      }),
    start: async () => void (customStorage ?? (await node.port('sessions', `session:${name}`))),
  }
}

/** Whether the change itself leads to the owner or data of the first renewal. An old id thus neither gains nor keeps a privilege. */
function isSameRenewal<Data>(old: SessionLookup, next: Content<Data>): boolean {
  const { owner, data } = old.record
  if (owner !== undefined && owner !== old.owner && owner === next.owner) return true
  const text = JSON.stringify(next.stored)
  return text === JSON.stringify(data) && text !== JSON.stringify(old.data)
}

function createContentCodec<Data>(subject: string, options: SessionsOptions<Data>) {
  const values = versionedValues(subject, options)

  function requireData(input: Data): Data {
    if (!catchRejection(input, () => {})) return input
    throw new InvalidArgumentError(`${subject} is a promise; expected a JSON value`)
  }

  function toContent(stored: StoredValue, data: Data): Content<Data> {
    requireLength(subject, JSON.stringify(stored.value) + (stored.types ?? ''), dataLengthMax)
    return { stored, data, owner: deriveOwner(subject, options.owner, data) }
  }

  const decodeContent = async (stored: StoredValue): Promise<Content<Data>> =>
    toContent(stored, await values.read(stored))

  /** Reads the data back first, so nothing is stored that the next request cannot read. */
  const encodeContent = async (input: Data): Promise<Content<Data>> =>
    decodeContent(await values.store(requireData(input)))

  async function encodeChange(
    pending: ValueUpdate<Data>,
    result: Data,
    keepsUnknown: boolean,
  ): Promise<Content<Data>> {
    const { stored, value } = await pending.write(requireData(result), keepsUnknown)
    return toContent(stored, value)
  }

  return { values, encodeContent, encodeChange, decodeContent }
}

function requireId(subject: string, id: string): void {
  if (typeof id === 'string') return
  throw new InvalidArgumentError(`id of ${subject} is ${shownValue(id)}; expected a string`)
}
