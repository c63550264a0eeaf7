/**
 * Coordinates calls at a member. Each call waits for the caller's position, merges from a quorum of replicas, executes
 * locally, and waits until a quorum has the result. The consistency level only sets the two quorum sizes.
 *
 * With majorities this is the atomic register of Attiya, Bar-Noy and Dolev (1995). `serial` calls add a term as in
 * Multi-Paxos: the first majority learns the term, and the second must know no later one.
 *
 * A call is a `Task`, which `advance` moves through these stages whenever the replica or its peers have changed:
 *
 *   waiting      until the replica has what the caller has already seen
 *   merging      until `quorums.before` replicas have been merged in rounds that began after the call
 *   offered      only for a write: until the caller commits this offer, and not that of another member
 *   confirming   it has been executed here, and waits until `quorums.after` replicas have the result
 *
 * A `mark` is a round number of the anti-entropy, which separates the rounds that count from earlier ones.
 */
import type { AntiEntropy } from './anti-entropy.ts'
import { type Context, leaderOf } from './context.ts'
import { createOperations } from './operations.ts'
import type { CallMessage, CallResult, Commit, KeyspaceSettings } from './types.ts'
import { covers } from './vector.ts'

const isWrite = ({ request }: CallMessage): boolean => request.value !== undefined

export interface Coordinator {
  receive(from: string, message: CallMessage | Commit): void
  /** The replica, or what is known of the others, has changed. */
  advanceAll(): void
  /** Forgets calls that have timed out, and deletes expired keys. */
  sweep(): void
  hasWrites(): boolean
}

type Stage =
  | { readonly name: 'waiting' }
  | { readonly name: 'merging'; readonly mark: number }
  | { readonly name: 'offered'; readonly offer: string }
  | { readonly name: 'confirming'; readonly mark: number; readonly answer: CallResult }

interface Task {
  readonly from: string
  readonly ask: CallMessage
  readonly quorums: Quorums
  readonly isSerial: boolean
  readonly endMs: number
  stage: Stage
  term: number
  /** A call deposes a leader at most once, so two members do not outbid each other for ever. */
  hasClaimed: boolean
}

interface Quorums {
  readonly before: number
  readonly after: number
}

/** Further calls get no answer, and their callers ask again. */
const tasksMax = 20_000
const sweptKeys = 2_000

function requiredQuorums(
  { members, isShard }: KeyspaceSettings,
  { request, quorum }: CallMessage,
): Quorums {
  const { consistency, value } = request
  const isStrong =
    consistency === 'linearizable' ||
    consistency === 'serial' ||
    (consistency === 'causal' && isShard)
  const least = isStrong ? Math.floor(members.length / 2) + 1 : 1
  if (value === undefined) return { before: Math.max(least, quorum?.read ?? 1), after: least }
  const replicas = Math.max(least, quorum?.write ?? 1)
  return { before: replicas, after: replicas }
}

export function createCoordinator(context: Context, peers: AntiEntropy): Coordinator {
  const { replica, settings, member } = context
  const operations = createOperations(context)
  const tasks = new Map<string, Task>()
  /** The last term of this member that a majority has learned. */
  let ledTerm = -1
  const isLeader = (): boolean => ledTerm === replica.header().term
  /** Another member takes over only from a leader that the caller has found silent. */
  const mayLead = ({ ask, hasClaimed }: Task): boolean =>
    leaderOf(context) === member || (!hasClaimed && ask.silent.includes(leaderOf(context)))

  function finish({ from, ask: { call } }: Task, reply: CallResult): void {
    tasks.delete(call)
    context.sendDurable(from, { type: 'answer', call, answer: reply }, reply.position)
  }

  function redirect({ from, ask: { call } }: Task): void {
    tasks.delete(call)
    context.send(from, { type: 'redirect', call, leader: leaderOf(context) })
  }

  /** A read has no effect, so the caller can simply repeat it at the leader. */
  function abandon(task: Task, status: 'unavailable' | 'unknown'): void {
    if (isWrite(task.ask)) finish(task, { status, values: [], position: task.ask.needs })
    else redirect(task)
  }

  function begin(task: Task): void {
    task.term = replica.header().term
    if (task.isSerial && !mayLead(task)) {
      redirect(task)
      return
    }
    // An established leader reads at once. The round that confirms the read shows that it still leads.
    if (task.isSerial && isLeader() && !isWrite(task.ask)) {
      execute(task)
      return
    }
    task.stage = { name: 'merging', mark: task.quorums.before > 1 ? peers.begin() : 0 }
    advance(task)
  }

  /** Only after a majority has answered, so a member that is cut off deposes no other when it returns. */
  function claimLeadership(task: Task): void {
    const leader = leaderOf(context)
    if (leader !== member && mayLead(task)) {
      // The term that this member leads in the next cycle of terms.
      replica.raiseTerm(replica.header().term - leader + settings.members.length + member)
      task.hasClaimed = true
    }
    begin(task)
  }

  function onMerged(task: Task): void {
    // The majority that has answered has learned the term in which the task began.
    const isOwnTerm = leaderOf(context) === member && task.term === replica.header().term
    if (task.isSerial && isOwnTerm) ledTerm = task.term
    if (task.isSerial && !isLeader()) claimLeadership(task)
    else if (isWrite(task.ask)) offer(task, context.unique())
    else execute(task)
  }

  function offer(task: Task, offer: string): void {
    task.stage = { name: 'offered', offer }
    context.send(task.from, { type: 'offer', call: task.ask.call, offer })
  }

  function execute(task: Task): void {
    const reply = operations.execute(task.ask)
    // A read writes its result back unless a quorum has it already. Otherwise a later read could miss it.
    const needsRound =
      task.isSerial || isWrite(task.ask) || peers.holders(reply.position) < task.quorums.after

    task.term = replica.header().term
    task.stage = { name: 'confirming', mark: needsRound ? peers.begin() : 0, answer: reply }
    advance(task)
  }

  function advance(task: Task): void {
    const { stage, quorums, isSerial } = task
    const { isReady, vector, term } = replica.header()
    if (!isReady || stage.name === 'offered') return
    if (stage.name === 'waiting') {
      if (covers(vector, task.ask.needs)) begin(task)
      return
    }
    if (stage.name === 'merging') {
      if (peers.mergedSince(stage.mark) >= quorums.before) onMerged(task)
      return
    }
    // This leader was deposed. What it has written may still spread, so a write that succeeded here is unknown.
    if (isSerial && term !== task.term) {
      abandon(task, stage.answer.status === 'ok' ? 'unknown' : 'unavailable')
      return
    }
    if (peers.holders(stage.answer.position) < quorums.after) return
    const isTermConfirmed = !isSerial || peers.mergedSince(stage.mark) >= quorums.after
    if (isTermConfirmed) finish(task, stage.answer)
  }

  function admit(from: string, request: CallMessage): void {
    if (member < 0 || tasks.size >= tasksMax) return
    if (isWrite(request) && !context.takesWrites()) return
    const task: Task = {
      from,
      ask: request,
      quorums: requiredQuorums(settings, request),
      isSerial: request.request.consistency === 'serial',
      endMs: context.nowMs + settings.timeoutMs,
      stage: { name: 'waiting' },
      term: 0,
      hasClaimed: false,
    }
    tasks.set(request.call, task)
    if (!covers(replica.header().vector, request.needs)) peers.begin()
    advance(task)
  }

  return {
    receive(from, message) {
      const task = tasks.get(message.call)
      if (message.type === 'ask') {
        if (task === undefined) admit(from, message)
        // The caller repeats its call, so the offer may have been lost.
        else if (task.stage.name === 'offered') offer(task, task.stage.offer)
        return
      }
      if (task?.stage.name !== 'offered' || task.stage.offer !== message.offer) return
      const mayWrite = replica.header().isReady && (!task.isSerial || isLeader())
      if (mayWrite) execute(task)
      else abandon(task, 'unavailable')
    },
    hasWrites: () => [...tasks.values()].some(({ ask }) => isWrite(ask)),

    advanceAll() {
      for (const task of tasks.values()) advance(task)
    },
    sweep() {
      for (const [call, { endMs }] of tasks) if (context.nowMs >= endMs) tasks.delete(call)
      if (isLeader() && replica.header().isReady) operations.sweep(sweptKeys)
      else operations.endSweep()
    },
  }
}
