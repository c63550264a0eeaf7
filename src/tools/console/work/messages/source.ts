/**
 * The messages of queues. Brokers can only deliver messages, so there it lists and retries dead letters and nothing else.
 */
import { CapabilityMissingError } from '../../../../core/errors/errors.ts'
import { requireOneOf } from '../../../../core/options/arguments.ts'
import type { QueueAdmin } from '../../../../core/ports/data/queue-admin.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { QueueStore } from '../../../../core/ports/queue-store.ts'
import { openComposedQueues } from '../../../../features/messaging/composed/open.ts'
import { applyEach, applyInBatches } from '../batches.ts'
import { emptySource } from '../empty-source.ts'
import { withNamespaceFilter } from '../namespace-filter.ts'
import { findStore, readEach } from '../stores.ts'
import type { WorkName, WorkPage, WorkQuery, WorkSource } from '../types.ts'
import { listOldestFirst, redrive } from './dead-letters.ts'
import {
  fromDeadLetter,
  type MessageView,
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
  return withNamespaceFilter(node, 'queue', createSource(node, await openComposedQueues(node)))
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

function createSource(node: HoldfastNode, store: QueueStore): WorkSource {
  const { admin, inspection } = store
  const getInspection = () => requireSupport(inspection, 'list dead letters')

  const listDead = (name: string, query: WorkQuery): Promise<WorkPage> =>
    listOldestFirst(getInspection(), name, query, async () => {
      const page = await admin?.list(name, { state: 'dead', limit: 1 })
      return page?.messages[0]?.diedAtMs ?? node.runtime.clock.wallMs()
    })

  async function list(name: string, query: WorkQuery): Promise<WorkPage> {
    const { status, fromMs, toMs, after, limit } = query
    if (admin === undefined && status === 'dead') return listDead(name, query)
    // Messages come with their bodies.
    const page = { state: toMessageState(status), fromMs, toMs, after, limit: Math.min(limit, 200) }
    const { messages, next } = await requireSupport(admin, `list ${status} messages`).list(
      name,
      page,
    )
    return { entries: messages.map((item) => toEntry(name, item)), next }
  }

  async function findById(name: string, id: string): Promise<readonly MessageView[]> {
    if (id.length > idLengthMax) return []
    if (admin !== undefined) return admin.find(name, id)
    const oldest = await getInspection().deadLetters(name, { limit: 1_000 })
    return oldest.filter(({ message }) => message.id === id).map(fromDeadLetter)
  }

  return {
    statuses,
    async names() {
      if (admin === undefined) return []
      const names = await admin.names()
      const first = await readEach(names.slice(0, countedMax), (name) =>
        describeQueue(store, admin, name),
      )
      const actions = ['pause', 'resume'] as const
      return [...first, ...names.slice(countedMax).map((name) => ({ name, counts: {}, actions }))]
    },
    list,
    async find(id) {
      const entries = await readEach((await admin?.names()) ?? [], async (name) =>
        (await findById(name, id)).map((item) => toEntry(name, item)),
      )
      return entries.flat()
    },
    async show(name, id) {
      const messages = await findById(name, id)
      const message = messages.findLast(({ state }) => state === 'dead') ?? messages[0]
      return message && toDetail(name, message, messages.length - 1, admin !== undefined)
    },
    async act(name, action, target) {
      requireOneOf('action on a message', action, ['retry', 'discard', 'cancel', 'pause', 'resume'])
      // The store would create a queue whose name is mistyped.
      if (admin !== undefined && !(await admin.names()).includes(name))
        return { applied: 0, skipped: target.ids?.length ?? 0 }
      if (action === 'pause' || action === 'resume') {
        await requireSupport(admin, 'pause a queue').pause(name, action === 'pause')
        return { applied: 1, skipped: 0 }
      }
      const { status } = target.filter ?? {}
      // An id can be in two states, so a filter on another status would reach the wrong message.
      if (status !== undefined) {
        const allowed = statuses.filter(({ actions }) => actions.includes(action))
        requireOneOf(
          `status for ${action}`,
          status,
          allowed.map((item) => item.status),
        )
      }
      if (action === 'cancel')
        return applyInBatches(target, {
          list: (query) => list(name, query),
          apply: (ids) => applyEach(ids, (id) => store.cancel(name, id)),
        })
      const apply = (ids: readonly string[]): Promise<number> =>
        action === 'retry'
          ? redrive(node, getInspection(), name, ids)
          : requireSupport(admin, 'discard messages').discard(name, ids)
      // A discard goes newest first, or it would release the messages that wait behind a letter.
      const listPage = action === 'retry' ? listDead : list
      return applyInBatches(target, { list: (query) => listPage(name, query), apply })
    },
  }
}
