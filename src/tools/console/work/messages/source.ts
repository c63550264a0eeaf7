/**
 * The messages of queues. Brokers can only deliver messages, so there it lists and retries dead letters and nothing else.
 *
 * A broker is a store without `admin`. A letter is a dead letter, and its position identifies it among those of its queue.
 * Several messages can share an id, so an action names its target by id and revision: `dead@POSITION` for a letter, and otherwise
 * the status and the time of publishing. Example: an operator retries `dead@7`, and the message fails again and becomes `dead@9`.
 * A second click still names `dead@7`, and is skipped.
 *
 * When a message with a key dies, later messages of that key can become letters without a delivery. These are its followers. The
 * store moves them together with that letter, so a retry can change more messages than were selected.
 */
import { CapabilityMissingError } from '../../../../core/errors/errors.ts'
import { requireOneOf } from '../../../../core/options/arguments.ts'
import type { QueueAdmin } from '../../../../core/ports/data/queue-admin.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { QueueInspection, QueueStore } from '../../../../core/ports/queue-store.ts'
import { openComposedQueues } from '../../../../features/messaging/composed/open.ts'
import { applyEach, applyInBatches, skipAll } from '../batches.ts'
import { emptySource } from '../empty-source.ts'
import { withNamespaceFilter } from '../namespace-filter.ts'
import {
  addResults,
  applied,
  changed,
  gone,
  isVerdict,
  noResult,
  pickShown,
  skipped,
  toResult,
  type Verdict,
} from '../results.ts'
import { findStore, readEach } from '../stores.ts'
import type {
  Selected,
  WorkAction,
  WorkActResult,
  WorkDetail,
  WorkEntry,
  WorkName,
  WorkPage,
  WorkQuery,
  WorkSource,
  WorkStatus,
  WorkTarget,
} from '../types.ts'
import { listOldestFirst, type MessageViews, redrive, searchOnBroker } from './dead-letters.ts'
import {
  type MessageView,
  parsePosition,
  statuses,
  toDetail,
  toEntry,
  toMessageState,
} from './views.ts'

/** Further queues are listed without counts. */
const countedMax = 200
const idLengthMax = 200

export async function openMessageSource(node: HoldfastNode): Promise<WorkSource> {
  if ((await findStore(node, 'queues')) === undefined) return emptySource(statuses)
  return withNamespaceFilter(
    node,
    'queue',
    createSource(new StoredMessages(node, await openComposedQueues(node))),
  )
}

async function describeQueue(
  store: QueueStore,
  admin: QueueAdmin,
  name: string,
): Promise<WorkName> {
  const [stats, isPaused] = await Promise.all([store.stats(name), admin.isPaused(name)])
  const { ready, inFlight, delayed, blocked, dead, oldestMs } = stats
  return {
    name,
    isPaused,
    counts: { waiting: ready, 'in-flight': inFlight, delayed, blocked, dead },
    actions: [isPaused ? 'resume' : 'pause'],
    facts: ready > 0 ? [{ label: 'Oldest', durationMs: oldestMs }] : [],
  }
}

function requireSupport<Part>(part: Part | undefined, operation: string): Part {
  if (part !== undefined) return part
  throw new CapabilityMissingError(
    `this engine cannot ${operation}: a broker gives out a message only by delivering it. Use the broker's own tools`,
  )
}

const brokerStatuses: readonly WorkStatus[] = [{ status: 'dead', tone: 'bad', actions: ['retry'] }]

type Candidate = WorkEntry & { readonly view: MessageView }

const createSource = (messages: StoredMessages): WorkSource => ({
  statuses: messages.statuses,
  isBroker: messages.statuses === brokerStatuses,
  names: () => messages.names(),
  list: (name, query) => messages.list(name, query),
  find: (id) => messages.find(id),
  show: (name, id, revision) => messages.show(name, id, revision),
  act: (name, action, target) => messages.act(name, action, target),
})

class StoredMessages {
  readonly statuses: readonly WorkStatus[]
  readonly #node: HoldfastNode
  readonly #store: QueueStore
  readonly #admin: QueueAdmin | undefined

  constructor(node: HoldfastNode, store: QueueStore) {
    this.#node = node
    this.#store = store
    this.#admin = store.admin
    this.statuses = store.admin === undefined ? brokerStatuses : statuses
  }

  async names(): Promise<readonly WorkName[]> {
    const admin = this.#admin
    if (admin === undefined) return []
    const names = await admin.names()
    const first = await readEach(names.slice(0, countedMax), (name) =>
      describeQueue(this.#store, admin, name),
    )
    const actions = ['pause', 'resume'] as const
    return [...first, ...names.slice(countedMax).map((name) => ({ name, counts: {}, actions }))]
  }

  async list(name: string, query: WorkQuery): Promise<WorkPage> {
    const { messages, next } = await this.#read(name, query)
    return { entries: await this.#toEntries(name, messages), next }
  }

  async find(id: string): Promise<readonly WorkEntry[]> {
    const entries = await readEach((await this.#admin?.names()) ?? [], async (name) =>
      this.#toEntries(name, await this.#findByIds(name, [id])),
    )
    return entries.flat()
  }

  async show(name: string, id: string, revision?: string): Promise<WorkDetail | undefined> {
    const views = await this.#findByIds(name, [id])
    const exact = views.find((view) => toEntry(name, view).revision === revision)
    const view = exact ?? findSuccessor(views, parsePosition(revision))
    if (view === undefined) return undefined
    const [entry] = await this.#toEntries(name, [view])
    const { actions = [] } = this.statuses.find(({ status }) => status === entry?.status) ?? {}
    const detail = { ...toDetail(name, view, views.length - 1, actions), ...entry }
    const notes = [
      ...(entry?.flags?.includes('paused') ? [pausedNote] : []),
      ...(detail.notes ?? []),
    ]
    // The requested letter is gone, and `view` is a later letter with the same id.
    const isOtherLetter = !exact && view.state === 'dead' && parsePosition(revision) !== undefined
    if (!isOtherLetter) return { ...detail, notes }
    // The later letter gets a link and no actions, or a second click would act on a letter that nobody has looked at.
    const link = { kind: 'message', name, id, revision: detail.revision } as const
    const facts = [
      { label: 'This dead letter', text: 'open it to act on it', link },
      ...detail.facts,
    ]
    return { ...detail, actions: [], facts, notes: [laterLetterNote, ...notes] }
  }

  async act(name: string, action: WorkAction, target: WorkTarget): Promise<WorkActResult> {
    requireOneOf('action on a message', action, ['retry', 'discard', 'cancel', 'pause', 'resume'])
    // The store would create a queue whose name is mistyped.
    if (this.#admin && !(await this.#admin.names()).includes(name)) return skipAll(target, gone)
    if (action === 'pause' || action === 'resume') {
      await requireSupport(this.#admin, 'pause a queue').pause(name, action === 'pause')
      return { applied: 1, skipped: 0 }
    }
    if (action !== 'retry') requireSupport(this.#admin, `${action} messages`)
    const allowed = statuses
      .filter(({ actions }) => actions.includes(action))
      .map(({ status }) => status)
    if (target.filter) requireOneOf(`status for ${action}`, target.filter.status, allowed)
    // With a filter, `applyInBatches` calls `list` before each `apply`, which then uses the messages of that page. With ids it
    // never calls `list`, so `apply` looks them up.
    let listed: readonly MessageView[] | undefined
    return applyInBatches(target, {
      list: async (query) => {
        // A retry goes oldest first, to keep the order within a key. A discard goes newest first, because discarding a letter
        // returns its followers to the queue, where they would be delivered instead of discarded.
        const page = await (action === 'retry'
          ? this.#readDead(name, query)
          : this.#read(name, query))
        listed = page.messages
        return { entries: listed.map((view) => toEntry(name, view)), next: page.next }
      },
      apply: async (batch) => {
        if (action === 'cancel') return applyEach(batch, (selected) => this.#cancel(name, selected))
        const views =
          listed ??
          (await this.#findByIds(
            name,
            batch.map(({ id }) => id),
          ))
        return this.#applyToLetters(name, action, batch, views)
      },
    })
  }

  /** The store changes only the letters that are still at their positions. */
  async #applyToLetters(
    name: string,
    action: WorkAction,
    batch: readonly Selected[],
    views: readonly MessageView[],
  ): Promise<WorkActResult> {
    const candidates = views.map((view): Candidate => ({ ...toEntry(name, view), view }))
    const letters = new Set<MessageView>()
    let result = noResult
    for (const selected of batch) {
      const ofId = candidates.filter(({ id }) => id === selected.id)
      const picked = pickShown(selected, ofId, ({ status }) => status === 'dead')
      if (isVerdict(picked)) result = addResults(result, toResult(selected.id, picked))
      else letters.add(picked.view)
    }
    if (letters.size === 0) return result
    const ids = [...new Set([...letters].map(({ message }) => message.id))]
    const positions = [...letters].map(({ position }) => position as string)
    const count = await (action === 'retry'
      ? redrive(this.#node, this.#inspection(), name, ids, positions)
      : requireSupport(this.#admin, 'discard messages').discard(name, ids, positions))
    // The store returns only a count. A surplus is attributed to followers, and a shortfall to letters that another process has
    // moved or deleted. If both happen in one batch, they offset each other.
    const followers = Math.max(0, count - letters.size)
    const lost = Math.max(0, letters.size - count)
    return addResults(result, { applied: count - followers, skipped: lost, followers })
  }

  /** The store cancels by id, and takes the oldest waiting message. So this refuses if the operator has selected a later one. */
  async #cancel(name: string, selected: Selected): Promise<Verdict> {
    const entries = (await this.#findByIds(name, [selected.id])).map((view) => toEntry(name, view))
    const waits = ({ status }: WorkEntry) => status !== 'dead' && status !== 'in-flight'
    const picked = pickShown(selected, entries, waits)
    if (isVerdict(picked)) return picked
    const hasOlder = entries.some(
      (other) => waits(other) && Number(other.atMs) < Number(picked.atMs),
    )
    if (hasOlder) return skipped('an older message has the same id; cancel that one first')
    return (await this.#store.cancel(name, selected.id)) ? applied : changed()
  }

  async #toEntries(name: string, views: readonly MessageView[]): Promise<WorkEntry[]> {
    const waits = ({ state }: MessageView) => state !== 'dead' && state !== 'in-flight'
    const isPaused = views.some(waits) && (await this.#admin?.isPaused(name))
    return views.map((view) => ({
      ...toEntry(name, view),
      ...(isPaused && waits(view) && { flags: ['paused'] }),
    }))
  }

  #read(name: string, query: WorkQuery): Promise<MessageViews> {
    const { status, fromMs, toMs, after, limit } = query
    if (this.#admin === undefined && status === 'dead') return this.#readDead(name, query)
    // Messages come with their bodies.
    const page = { state: toMessageState(status), fromMs, toMs, after, limit: Math.min(limit, 200) }
    return requireSupport(this.#admin, `list ${status} messages`).list(name, page)
  }

  #readDead(name: string, query: WorkQuery): Promise<MessageViews> {
    return listOldestFirst(this.#inspection(), name, query, async () => {
      const page = await this.#admin?.list(name, { state: 'dead', limit: 1 })
      return page?.messages[0]?.diedAtMs ?? this.#node.runtime.clock.wallMs()
    })
  }

  async #findByIds(name: string, given: readonly string[]): Promise<readonly MessageView[]> {
    const ids = new Set(given.filter(({ length }) => length <= idLengthMax))
    const admin = this.#admin
    if (admin === undefined) return searchOnBroker(this.#inspection(), name, ids)
    return (await readEach([...ids], (id) => admin.find(name, id))).flat()
  }

  #inspection(): QueueInspection {
    return requireSupport(this.#store.inspection, 'list dead letters')
  }
}

const pausedNote = 'The queue is paused, so no consumer gets it until the queue is resumed.'
const laterLetterNote =
  'The dead letter that you opened is gone. This later one has the same id: it has failed again, or is another message.'

/**
 * Chooses the message to show when none has the requested revision. If a letter at `position` was requested, it may have been
 * retried, so a live message is preferred to a letter at a higher position. Otherwise a letter is preferred, because it
 * needs an operator.
 */
function findSuccessor(views: readonly MessageView[], position?: bigint): MessageView | undefined {
  const live = views.find(({ state }) => state !== 'dead')
  const dead = views.findLast((view) => view.position && BigInt(view.position) > (position ?? -1n))
  return position === undefined ? (dead ?? live) : (live ?? dead)
}
