/**
 * The history of a run: one file of JSON lines, to which the test and all its processes append synchronously. The file
 * gives the events one order, and keeps the last ones of a process that is killed.
 */
import { appendFileSync, closeSync, openSync, readSync, writeFileSync } from 'node:fs'
import { StringDecoder } from 'node:string_decoder'

export type Disturbance =
  | 'table-lock'
  | 'user-transactions'
  | 'killed-connections'
  | 'refused-values'
  | 'poison-job'
  | 'busy-event-loop'
  | 'rolling-deploy'
  | 'failover'
  | 'code-deploy'
  | 'upgrade'

/** What the test knows about a job or run when it submits it. */
export interface Expectation {
  readonly role?:
    | 'probe' // must end before the present disturbance is lifted
    | 'locked' // a user's transaction holds its row, id or debounce key
    | 'rolled-back'
    | 'poison'
    | 'neighbour' // runs in the process that the poison job kills
    | 'refused-input'
    | 'refused-result'
  /** It has `attemptsMax: 1`. */
  readonly hasOneAttempt?: true
  readonly result?: unknown
  /** Part of the message with which the server refuses it. */
  readonly reason?: string
}

/** A call of a job's handler, or of the step `step` of a run. */
interface Execution {
  readonly id: string
  readonly step?: string
  /** The idempotency key that it was given. */
  readonly key?: string
  readonly process: string
}

/** A measurement that must level off. `of` names a process, a table or a kind of key. */
export interface Sample {
  readonly measure: 'heap' | 'RSS' | 'size' | 'entries' | 'connections'
  readonly of: string
  readonly value: number
}

export type Event =
  | ({ type: 'submitted'; id: string; name: string } & Expectation)
  /** `storedId` differs from `id` if the call was debounced. */
  | { type: 'begun'; id: string; storedId: string }
  | { type: 'call-failed'; id: string; outcome: string; error: string }
  | { type: 'transaction-open'; id: string }
  | ({ type: 'started' } & Execution)
  /** `hasResult` tells whether it returned, which an aborted call can also do. */
  | ({ type: 'finished'; how: 'returned' | 'threw' | 'aborted'; hasResult?: true } & Execution)
  /** The workflow function got the step's result, so that is stored. */
  | { type: 'step-resolved'; id: string; step: string }
  /** What `wait` gave. */
  | { type: 'ended'; id: string; status: string; result?: unknown; error?: string }
  /** From `fromMs` to `toMs`, every due time must run. Unless it `catchesUp`, an outage may drop some. */
  | {
      type: 'schedule'
      schedule: string
      everyMs: number
      catchesUp: boolean
      fromMs: number
      toMs: number
    }
  | { type: 'due'; schedule: string; dueMs: number; process?: string }
  /** `recovered`: all earlier work has ended, and the schedules have caught up. */
  | { type: 'disturbed' | 'lifted' | 'recovered'; kind: Disturbance }
  | { type: 'exited'; process: string; how: 'stopped' | 'killed' | 'failed'; output?: string }
  | { type: 'connections'; count: number; max: number }
  | ({ type: 'sample' } & Sample)

export type Recorded = Event & { readonly atMs: number }

export type OfType<Type extends Event['type']> = Recorded & { readonly type: Type }

export function ofType<Type extends Event['type']>(
  events: readonly Recorded[],
  type: Type,
): OfType<Type>[] {
  return events.filter((event): event is OfType<Type> => event.type === type)
}

export interface History extends Disposable {
  record(event: Event): void
  /** All events so far. */
  read(): readonly Recorded[]
  /** Whether the last `read` had an event of this type for the id. That of a due time is `schedule@dueMs`. */
  has(type: string, id: string): boolean
}

export function openHistory(file: string): History {
  writeFileSync(file, '')
  const descriptor = openSync(file, 'r')
  const events: Recorded[] = []
  const decoder = new StringDecoder()
  const chunk = Buffer.alloc(65_536)
  const seen = new Set<string>()
  let partialLine = ''
  function add(event: Recorded): void {
    events.push(event)
    if ('id' in event) seen.add(`${event.type} ${event.id}`)
    if (event.type === 'due') seen.add(`due ${event.schedule}@${event.dueMs}`)
  }
  return {
    has: (type, id) => seen.has(`${type} ${id}`),
    record: (event) => appendFileSync(file, `${JSON.stringify({ ...event, atMs: Date.now() })}\n`),
    read() {
      for (let size = readSync(descriptor, chunk); size > 0; size = readSync(descriptor, chunk)) {
        const lines = (partialLine + decoder.write(chunk.subarray(0, size))).split('\n')
        partialLine = lines.pop() ?? ''
        for (const line of lines) add(JSON.parse(line))
      }
      return events
    },
    [Symbol.dispose]: () => closeSync(descriptor),
  }
}
