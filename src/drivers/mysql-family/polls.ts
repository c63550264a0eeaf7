/**
 * The server has no notifications, so every port polls. The polls of all ports and names that begin together are one plain
 * `select`, which takes no locks.
 */
import { createPollBatcher } from '../../core/primitives/calls/shared-polls.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import type { Rows } from './server/mysql2.ts'

/** What a port reads for each of its keys. Define it once, because its identity groups the keys. */
export interface Poll {
  /** The columns of `k`, which is the key, in the syntax of `json_table`. The key's first part has the path `$[1]`. */
  readonly columns: string
  readonly answer: string
  /** Without joins, each key has exactly one answer. */
  readonly joins?: string
}

export type PollKey = readonly (string | number)[]

export type PollAnswers = readonly (string | null)[]

export interface Polls {
  /** Waits a few milliseconds for other polls, and reads with them. */
  poll(poll: Poll, ...key: PollKey): Promise<PollAnswers>
  /** Reads at once, in a statement of its own. */
  pollNow(poll: Poll, keys: readonly PollKey[]): Promise<readonly PollAnswers[]>
}

interface Request {
  readonly poll: Poll
  readonly key: PollKey
}

type Answers = (string | null)[]

const selectOf = ({ columns, answer, joins = '' }: Poll): string =>
  `select k.n, convert(${answer} using utf8mb4) as answer
  from json_table(?, '$[*]' columns (n int path '$[0]', ${columns})) as k ${joins}`

export function createPolls(
  timers: Timers,
  query: (text: string, values: readonly string[]) => Promise<Rows>,
): Polls {
  /**
   * The polls whose last statement has succeeded. Any other is sent alone, so that a locked or forbidden table does not
   * keep failing the polls of other ports.
   */
  const healthy = new Set<Poll>()

  async function read(polls: readonly Poll[], requests: readonly Request[]): Promise<Answers[]> {
    const keysOf = (poll: Poll): string =>
      JSON.stringify(requests.flatMap((one, n) => (one.poll === poll ? [[n, ...one.key]] : [])))
    try {
      const rows = await query(polls.map(selectOf).join('\nunion all '), polls.map(keysOf))
      for (const poll of polls) healthy.add(poll)
      const answers = requests.map((): Answers => [])
      for (const { n, answer } of rows) answers[Number(n)]?.push(answer as string | null)
      return answers
    } catch (error) {
      for (const poll of polls) healthy.delete(poll)
      throw error
    }
  }

  const send = createPollBatcher<Request, Answers>(timers, async (requests) => {
    const asked = new Set(requests.map(({ poll }) => poll))
    const statements = new Map<Poll, Promise<Answers[]>>()
    if ([...asked].filter((poll) => healthy.has(poll)).length > 1) {
      // It includes the polls without keys, because the server would prepare a statement for each combination.
      const shared = read([...healthy], requests)
      for (const poll of healthy) statements.set(poll, shared)
    }
    for (const poll of asked)
      if (!statements.has(poll)) statements.set(poll, read([poll], requests))
    return requests.map(async ({ poll }, n) => (await statements.get(poll))?.[n] ?? [])
  })
  return {
    poll: (poll, ...key) => send({ poll, key }),
    pollNow(poll, keys) {
      const requests = keys.map((key) => ({ poll, key }))
      return read([poll], requests)
    },
  }
}
