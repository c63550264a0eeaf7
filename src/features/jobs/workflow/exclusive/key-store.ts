/**
 * Access to the logs of keys, and to the runs that they name. It needs no workflow function, so commands and the console use it too.
 */
import { exclusiveKeysName, type JobStore } from '../../../../core/ports/jobs/job-store.ts'
import type { JournalEntry, StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { createKeyQueues, type KeyQueues } from '../../../../core/primitives/calls/key-queues.ts'
import { openOnce } from '../../../../core/runtime/lifecycle/open-once.ts'
import { readJournal } from '../../core/job-client.ts'
import { createNameClient, type NameClient } from '../../core/store/store-client.ts'
import { createJobValues, type JobValues } from '../../core/values.ts'
import { parseCallKey } from '../replay/entries.ts'
import { History } from '../replay/history.ts'
import {
  type Answer,
  type KeyEntry,
  type KeyMessage,
  KeyQueue,
  type RunAddress,
} from './key-queue.ts'
import type { Ticket, TicketEntry } from './tickets.ts'

export interface InspectedRun {
  readonly job: StoredJob
  /** Absent if this process cannot read the journal. */
  readonly history: History | undefined
}

const messagesPerWrite = 200
const hashKey = new Uint8Array(32)
const stores = new WeakMap<HoldfastNode, KeyStore>()

export const keyOf = ({ call }: Ticket): string => parseCallKey(call).name

export function getKeyStore(node: HoldfastNode): KeyStore {
  const store = stores.get(node) ?? new KeyStore(node)
  stores.set(node, store)
  return store
}

export class KeyStore {
  /** Lets the arbiter of this process start before the store's notification arrives. */
  onAppended: (() => void) | undefined
  readonly #node: HoldfastNode
  readonly #values: JobValues
  readonly #keys: NameClient
  readonly #runs = new Map<string, NameClient>()
  readonly #calls: KeyQueues
  /** The messages that the next write to each key carries. */
  readonly #outgoing = new Map<string, KeyMessage[]>()

  constructor(node: HoldfastNode) {
    this.#node = node
    this.#values = this.#valuesOf(exclusiveKeysName)
    this.#calls = createKeyQueues(node.runtime.clock)
    const open = openOnce(async (): Promise<JobStore> => {
      const store = await node.port('jobs')
      await store.declare(exclusiveKeysName, 'workflow')
      return store
    })
    this.#keys = createNameClient(node, open, exclusiveKeysName)
  }

  /** The id of a key's job. Ids are stored in the clear, and a key may have any character. */
  idOf(key: string): string {
    return this.#node.runtime.cryptography.hmac(hashKey, key).slice(0, 32)
  }

  encode(id: string, entry: KeyEntry): JournalEntry {
    return this.#values.encodeEntry(id, 'an entry', entry)
  }

  decode(id: string, stored: JournalEntry): KeyEntry {
    return this.#values.decodeEntry(id, stored) as KeyEntry
  }

  /** Appends to the key's log, in the order of the calls, and wakes its job. Safe to repeat. */
  send(key: string, message: KeyMessage): Promise<void> {
    const id = this.idOf(key)
    const outgoing = this.#outgoing.get(id) ?? []
    this.#outgoing.set(id, outgoing)
    outgoing.push(message)
    return this.#calls.run(id, 'append', async () => {
      const messages = this.#outgoing.get(id) ?? []
      this.#outgoing.delete(id)
      await this.#append(id, messages)
      this.onAppended?.()
    })
  }

  release(run: RunAddress, ticket: Ticket): Promise<void> {
    const { workflow, id } = run
    return this.send(keyOf(ticket), { type: 'release', ticket: ticket.id, workflow, id })
  }

  async readLog(id: string, after: number): Promise<JournalEntry[]> {
    return readJournal(await this.#node.port('jobs'), exclusiveKeysName, id, after)
  }

  /** Without the lease, a compaction between two pages can hide entries. So the result only serves to inform. */
  async readQueue(key: string): Promise<KeyQueue> {
    const id = this.idOf(key)
    const queue = new KeyQueue()
    for (const stored of await this.readLog(id, 0)) queue.apply(this.decode(id, stored))
    return queue
  }

  async readRun({ workflow, id }: RunAddress): Promise<InspectedRun | undefined> {
    const job = await this.#clientOf(workflow).get(id)
    if (job === undefined) return undefined
    const entries = await readJournal(await this.#node.port('jobs'), workflow, id, 0)
    const history = new History(id, this.#valuesOf(workflow))
    try {
      for (const stored of entries) history.append(stored)
    } catch {
      return { job, history: undefined } // Its own worker reports that.
    }
    return { job, history }
  }

  /** Wakes the run with the answer. Only the first for a ticket is stored. @returns `false` if the run has ended or is gone. */
  async answer({ request, event }: Answer): Promise<boolean> {
    const { workflow, id, ticket } = request
    const entry: TicketEntry = { type: 'ticket', ticket, event }
    const stored = this.#valuesOf(workflow).encodeEntry(id, 'an entry', entry, `ticket:${ticket}`)
    const write = { id, entries: [stored], move: { to: 'wake' } } as const
    const { outcome } = await this.#clientOf(workflow).write(write)
    return outcome === 'applied' || outcome === 'repeated'
  }

  async #append(id: string, messages: KeyMessage[]): Promise<void> {
    while (messages.length > 0) {
      const entries = messages.slice(0, messagesPerWrite).map((one) => this.encode(id, one))
      const { outcome } = await this.#keys.write({ id, entries, move: { to: 'wake' } })
      if (outcome === 'applied') {
        messages.splice(0, entries.length)
        continue
      }
      if (!messages.some(({ type }) => type === 'request')) return
      // To release 0.6 the job looks like a run, which an operator can end. Its log still counts.
      if (outcome === 'refused') await this.#keys.write({ id, move: { to: 'retry' } })
      else if (await this.#create(id, entries[0])) messages.shift()
    }
  }

  /** @returns `false` if another process was first. */
  async #create(id: string, entry: JournalEntry | undefined): Promise<boolean> {
    const input = this.#values.encodeInput(id, null)
    const job = { id, input, meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }
    return (await this.#keys.add({ ...job, entry })).outcome === 'added'
  }

  #valuesOf(workflow: string): JobValues {
    return createJobValues(this.#node.encryption, workflow, `workflow "${workflow}"`)
  }

  #clientOf(workflow: string): NameClient {
    const node = this.#node
    const client =
      this.#runs.get(workflow) ?? createNameClient(node, () => node.port('jobs'), workflow)
    this.#runs.set(workflow, client)
    return client
  }
}
