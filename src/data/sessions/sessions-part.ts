/**
 * The operations on sessions, for every store. Each takes effect in one write of one record, so a crash leaves no
 * session half renewed.
 */

import { ConfigurationError, InvalidArgumentError, isHoldfastError } from '../../errors.ts'
import { requireFunction, requireLength, requireText, shownValue } from '../../ports/arguments.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import { type StoredValue, versionedValues } from '../../ports/versioned.ts'
import { catchRejection } from '../../runtime/lifecycle/guarded-call.ts'
import { lifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { outage } from '../../runtime/lifecycle/outage.ts'
import type { Session, Sessions, SessionsOptions } from './contract.ts'
import { firstRevision, revised, type SessionRecord, used } from './session-record.ts'
import { digest, type Found, type RefusalReason, sessionRecords } from './session-records.ts'
import type { Claims, SessionStore } from './session-store.ts'
import { writeQueue } from './write-queue.ts'

/** For requests that were under way during a `renew`. */
const graceMs = 10_000
const dataLengthMax = 65_536

type Secrets = Pick<Claims, 'handle' | 'secret'>

interface Content<Data> extends Omit<Session<Data>, 'id'> {
  readonly stored: StoredValue
}

/** What a change makes of a session. */
type Transition<Data> = (
  claims: Claims,
  found: Found,
  content: Content<Data>,
) => Promise<readonly [Secrets, SessionRecord]>

export function sessionsPart<Data>(
  node: HoldfastNode,
  name: string,
  options: SessionsOptions<Data> & { readonly ageMaxMs: number; readonly store: SessionStore },
): Sessions<Data> & Part {
  const { runtime, observer } = node
  const { idleMs, ageMaxMs, store } = options
  const subject = `a session of "${name}"`
  const audience = `${node.namespace}/${name}`
  /** A use is written down only this often, so most requests only read. */
  const touchEveryMs = Math.min(idleMs / 10, 300_000)
  const own = store.storage?.(node, name)
  const storage = () => own ?? node.port('records')
  const records = sessionRecords(node, name, storage, {
    unusedMsMax: idleMs + touchEveryMs,
    ageMaxMs,
  })
  const values = versionedValues(node, subject, options)
  const inTurn = writeQueue(runtime, subject)
  const life = lifecycle(`the sessions "${name}"`)
  const touches = outage(node, { task: `extension of sessions "${name}"`, signal: life.signal })
  const nowMs = (): number => Math.floor(runtime.clock.wallMs())
  const randomId = (): string => runtime.random.id('session-id')

  function refused(reason: RefusalReason): undefined {
    observer.count('sessionsRefused', { name, reason })
    observer.event('sessionRefused', { name, reason })
  }

  function requireId(id: string): void {
    if (typeof id === 'string') return
    throw new InvalidArgumentError(`id of ${subject} is ${shownValue(id)}; expected a string`)
  }

  async function decode(id: string): Promise<Claims | undefined> {
    requireId(id)
    const claims = await store.decode(id, { audience, nowMs: nowMs(), lifeMs: idleMs })
    return typeof claims === 'string' ? refused(claims) : claims
  }

  function encode(secrets: Secrets, record: SessionRecord, data: StoredValue): Promise<string> {
    const claims = { ...secrets, revision: record.tokens?.newest ?? 0, data, owner: record.owner }
    return store.encode(claims, { audience, nowMs: record.usedMs, lifeMs: records.lifeMs(record) })
  }

  /** Reads the data back first, so nothing is stored that the next request cannot read. */
  async function contentOf(given: Data): Promise<Content<Data>> {
    if (catchRejection(given, () => {})) {
      throw new InvalidArgumentError(`${subject} is a promise; expected a JSON value`)
    }
    return contentFrom(await values.store(given))
  }

  async function contentFrom(stored: StoredValue): Promise<Content<Data>> {
    requireLength(subject, JSON.stringify(stored.value), dataLengthMax)
    const data = await values.read(stored)
    const owner = options.owner?.(data)
    if (owner !== undefined) requireText(`owner of ${subject}`, owner, 200)
    return { stored, data, owner }
  }

  async function fresh(
    secret: string,
    content: Content<Data>,
    before?: SessionRecord,
  ): Promise<SessionRecord> {
    const usedMs = nowMs()
    // The same owner keeps epoch and age. A renewal must not outlive a logout that runs beside it.
    const { owner, epoch, loginMs } =
      before !== undefined && before.owner === content.owner
        ? before
        : { ...(await records.ownership(content.owner)), loginMs: usedMs }
    const place = firstRevision(content.stored, store.carriesData)
    return { proof: digest(secret), owner, epoch, loginMs, usedMs, ...place }
  }

  const updated: Transition<Data> = async (claims, { record }, { stored, owner }) => {
    if (owner === record.owner)
      return [claims, revised(used(record, claims.revision, nowMs()), stored)]
    throw new InvalidArgumentError(
      `update gives ${subject} another owner; expected renew(id, change), which also changes the id`,
    )
  }

  const renewed: Transition<Data> = async ({ handle }, { record, data }, content) => {
    const secret = randomId()
    const { proof, owner, epoch } = record
    const previous = { proof, owner, epoch, data, untilMs: nowMs() + graceMs }
    return [
      { handle, secret },
      { ...(await fresh(secret, content, record)), previous },
    ]
  }

  async function write(
    id: string,
    change: ((data: Data) => Data) | undefined,
    transition: Transition<Data>,
  ) {
    if (change !== undefined || transition === updated)
      requireFunction(`change of ${subject}`, change)
    const claims = await decode(id)
    if (claims === undefined) return undefined
    return inTurn<Session<Data> | undefined>(claims.handle, async () => {
      const found = await records.find(claims)
      if (typeof found === 'string') return refused(found)
      if (found.status !== 'current') return refused(found.status)
      // Without a change the stored form stays, so that no transform is applied twice.
      const content = await (change
        ? contentOf(change(await values.read(found.data)))
        : contentFrom(found.data))
      const [secrets, record] = await transition(claims, found, content)
      const next = await encode(secrets, record, content.stored)
      if (!(await records.put(claims.handle, record, found.version))) return 'conflict'
      return { id: next, data: content.data, owner: content.owner }
    })
  }

  /** A touch that fails changes nothing about the read, and the next request tries again. */
  async function touch(claims: Claims, { record, version }: Found): Promise<SessionRecord> {
    if (Math.abs(nowMs() - record.usedMs) < touchEveryMs) return record
    const touched = used(record, claims.revision, nowMs())
    const next = claims.isAgeing ? revised(touched) : touched
    try {
      return (await touches.track(records.put(claims.handle, next, version))) ? next : record
    } catch (error) {
      if (!isHoldfastError(error)) throw error
      return record
    }
  }

  function remove(claims: Claims): Promise<undefined> {
    return inTurn<undefined>(claims.handle, async () => {
      const found = await records.find(claims)
      if (typeof found === 'string') return undefined
      return (await records.delete(claims.handle, found.version)) ? undefined : 'conflict'
    })
  }

  return {
    ...life.running,
    name,
    ageMaxMs,
    async create(given) {
      const content = await contentOf(given)
      const secrets = { handle: randomId(), secret: randomId() }
      const record = await fresh(secrets.secret, content)
      const id = await encode(secrets, record, content.stored)
      await records.put(secrets.handle, record, 'absent')
      observer.count('sessionsCreated', { name })
      return { id, data: content.data, owner: content.owner }
    },
    async get(id) {
      const claims = await decode(id)
      if (claims === undefined) return undefined
      const found = await records.find(claims)
      if (typeof found === 'string') return refused(found)
      if (found.status === 'replayed') {
        // Two clients have this session, and either may be the thief.
        await remove(claims)
        return refused('replayed')
      }
      const record = found.status === 'current' ? await touch(claims, found) : undefined
      const isBehind = record !== undefined && claims.revision < (record.tokens?.newest ?? 0)
      const latest = isBehind ? await encode(claims, record, found.data) : id
      return { id: latest, data: await values.read(found.data), owner: found.owner }
    },
    update: (id, change) => write(id, change, updated),
    renew: (id, change) => write(id, change, renewed),
    async identify(id) {
      requireId(id)
      const claims = await store.decode(id, { audience, nowMs: nowMs(), lifeMs: idleMs })
      return typeof claims === 'string' ? undefined : digest(`identity/${claims.handle}`)
    },
    async delete(id) {
      const claims = await decode(id)
      if (claims !== undefined) await remove(claims)
    },
    async deleteAll(owner) {
      requireText('owner', owner, 200)
      if (options.owner === undefined) {
        throw new ConfigurationError(
          `deleteAll needs the option \`owner\` of the sessions "${name}"`,
        )
      }
      await records.raiseEpoch(owner)
    },
    start: async () => void (await storage()),
  }
}
