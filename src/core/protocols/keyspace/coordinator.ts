/**
 * Coordinates calls at a member. Each call waits for the caller's position, merges from a quorum of replicas, executes
 * locally, and waits until a quorum has the result. The consistency level only sets the two quorum sizes.
 *
 * With majorities this is the atomic register of Attiya, Bar-Noy and Dolev (1995). `serial` calls add a term as in
 * Multi-Paxos: the first majority learns the term, and the second must know no later one.
 */
import type { AntiEntropy } from './anti-entropy.ts'
import { type Context, leaderOf } from './context.ts'
import { createOperations } from './operations.ts'
import type { CallMessage, CallResult, Commit, KeyspaceSettings } from './types.ts'
import { covers } from './vector.ts'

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
  const mayLead = ({ ask: request, hasClaimed }: Task): boolean =>
    leaderOf(context) === member || (!hasClaimed && request.silent.includes(leaderOf(context)))

  function finish({ from, ask: { call } }: Task, reply: CallResult): void {
    tasks.delete(call)
    context.sendDurable(from, { type: 'answer', call, answer: reply }, reply.position)
  }

  function redirect({ from, ask: { call } }: Task): void {
    tasks.delete(call)
    context.send(from, { type: 'redirect', call, leader: leaderOf(context) })
  }

  function abandon(task: Task, status: 'unavailable' | 'unknown'): void {
    if (task.ask.request.value === undefined) redirect(task)
    else finish(task, { status, values: [], position: task.ask.needs })
  }

  function begin(task: Task): void {
    task.term = replica.header().term
    if (task.isSerial && !mayLead(task)) redirect(task)
    else if (task.isSerial && isLeader() && task.ask.request.value === undefined) execute(task)
    else {
      task.stage = { name: 'merging', mark: task.quorums.before > 1 ? peers.begin() : 0 }
      advance(task)
    }
  }

  /** Only after a majority has answered, so a member that is cut off deposes no other when it returns. */
  function claimLeadership(task: Task): void {
    const leader = leaderOf(context)
    if (leader !== member && mayLead(task)) {
      replica.raiseTerm(replica.header().term - leader + settings.members.length + member)
      task.hasClaimed = true
    }
    begin(task)
  }

  function onMerged(task: Task): void {
    if (task.isSerial && leaderOf(context) === member && task.term === replica.header().term)
      ledTerm = task.term
    if (task.isSerial && !isLeader()) claimLeadership(task)
    else if (task.ask.request.value === undefined) execute(task)
    else offer(task, context.unique())
  }

  function offer(task: Task, offer: string): void {
    task.stage = { name: 'offered', offer }
    context.send(task.from, { type: 'offer', call: task.ask.call, offer })
  }

  function execute(task: Task): void {
    const { request } = task.ask
    const reply = operations.execute(task.ask)
    const needsRound =
      task.isSerial ||
      request.value !== undefined ||
      peers.holders(reply.position) < task.quorums.after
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
    } else if (stage.name === 'merging') {
      if (peers.mergedSince(stage.mark) >= quorums.before) onMerged(task)
    } else if (isSerial && term !== task.term) {
      abandon(task, stage.answer.status === 'ok' ? 'unknown' : 'unavailable')
    } else if (peers.holders(stage.answer.position) >= quorums.after) {
      if (!isSerial || peers.mergedSince(stage.mark) >= quorums.after) finish(task, stage.answer)
    }
  }

  function admit(from: string, request: CallMessage): void {
    if (member < 0 || tasks.size >= tasksMax) return
    if (request.request.value !== undefined && !context.takesWrites()) return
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
        else if (task.stage.name === 'offered') offer(task, task.stage.offer)
      } else if (task?.stage.name === 'offered' && task.stage.offer === message.offer) {
        if (replica.header().isReady && (!task.isSerial || isLeader())) execute(task)
        else abandon(task, 'unavailable')
      }
    },
    hasWrites: () =>
      [...tasks.values()].some(({ ask: request }) => request.request.value !== undefined),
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
