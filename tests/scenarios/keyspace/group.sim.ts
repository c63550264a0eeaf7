/**
 * A group of pure keyspace machines over a model of network and disks. Messages are lost, doubled and overtaken, and
 * outlive their senders; a crash loses the write that was under way.
 */

import { foundingState, keyspaceMachine } from '../../../src/core/protocols/keyspace/keyspace.ts'
import type {
  CallResult,
  Header,
  KeyspaceMachine,
  KeyspaceMessage,
  KeyspaceSettings,
  Request,
  Stored,
  Version,
} from '../../../src/core/protocols/keyspace/types.ts'

export interface Participant {
  readonly name: string
  machine: KeyspaceMachine
  incarnation: string
  /** Only those of one side hear each other. */
  side: number
  /** Added to the way of what it sends. */
  lagMs: number
  wakeMs: number
  header: Header | undefined
  disk: Map<string, readonly Version[]>
  readonly calls: Map<number, (reply: CallResult | undefined) => void>
}

export interface Group {
  readonly participants: readonly Participant[]
  nowMs: number
  /** Of 100 messages so many are lost, and as many come a second time, much later. */
  lossPercent: number
  /** How often a ready member found that it lacks what it must have. */
  relapses: number
  sent?: (message: KeyspaceMessage) => void
  stored?: (write: Stored) => void
  /** @param done gets `undefined` if the caller crashes. */
  request(who: Participant, request: Request, done: (reply: CallResult | undefined) => void): void
  restart(who: Participant): void
  wipe(who: Participant): void
  pass(durationMs: number): void
}

export type GroupSettings = Partial<KeyspaceSettings> & Pick<KeyspaceSettings, 'members'>

/** @param below draws a whole number. */
export function groupOf(
  settings: GroupSettings,
  clients: readonly string[],
  below: (bound: number) => number,
): Group {
  const { members, keepsSiblings = false, quorum, pageSize = 10_000, sizeMax } = settings
  const names = [...members, ...clients]
  const agenda = new Map<number, (() => void)[]>()
  let ids = 0

  function after(delayMs: number, action: () => void): void {
    const due = agenda.get(group.nowMs + delayMs)
    if (due === undefined) agenda.set(group.nowMs + delayMs, [action])
    else due.push(action)
  }

  function machineOf(self: string, incarnation: string, stored?: Stored): KeyspaceMachine {
    const skewMs = below(100)
    return keyspaceMachine({
      self,
      members,
      incarnation,
      stored,
      keepsSiblings,
      quorum,
      pageSize,
      sizeMax,
      evicts: settings.evicts ?? false,
      isShard: settings.isShard ?? false,
      isDurable: true,
      timeoutMs: 80,
      retryMs: 20,
      everyMs: 40,
      wallMs: () => group.nowMs + skewMs,
    })
  }

  function transmit(source: Participant, to: string, message: KeyspaceMessage): void {
    const target = participants[names.indexOf(to)] as Participant
    const fate = below(100)
    group.sent?.(message)
    if (source.side !== target.side || fate < group.lossPercent) return
    const deliver = (): void => {
      target.machine.receive(group.nowMs, source.name, message)
      flush(target)
    }
    after(1 + (fate % 2) + source.lagMs, deliver)
    if (fate < 2 * group.lossPercent) after(1 + below(80), deliver)
  }

  function store(who: Participant, machine: KeyspaceMachine, write: Stored): void {
    if (who.machine !== machine) return
    group.stored?.(write)
    if (who.header?.isReady && !write.header.isReady) group.relapses += 1
    who.header = write.header
    for (const [key, versions] of write.entries) {
      if (versions.length > 0) who.disk.set(key, versions)
      else who.disk.delete(key)
    }
    machine.written(group.nowMs)
    flush(who)
  }

  function flush(who: Participant): void {
    const { machine } = who
    const { send, events } = machine.take()
    who.wakeMs = machine.wakeAtMs()
    for (const { to, message } of send) transmit(who, to, message)
    for (const event of events) {
      if (event.type === 'write') after(below(8) === 0 ? 12 : 1, () => store(who, machine, event))
      else {
        who.calls.get(event.id)?.(event)
        who.calls.delete(event.id)
      }
    }
  }

  const participants = names.map((name): Participant => {
    const stored = foundingState(members)
    const machine = machineOf(name, name, stored)
    const [{ header }, disk, calls] = [stored, new Map(), new Map()]
    return { name, machine, incarnation: name, side: 0, lagMs: 0, wakeMs: 0, header, disk, calls }
  })
  const group: Group = {
    participants,
    nowMs: 0,
    lossPercent: 0,
    relapses: 0,
    request(who, request, done) {
      who.calls.set(++ids, done)
      who.machine.request(group.nowMs, ids, request)
      flush(who)
    },
    restart(who) {
      for (const done of who.calls.values()) done(undefined)
      who.calls.clear()
      const { name, header, disk } = who
      who.incarnation = `${name}${++ids}`
      who.machine = machineOf(name, who.incarnation, header && { header, entries: [...disk] })
      who.wakeMs = 0
      who.lagMs = 0
    },
    wipe(who) {
      who.header = undefined
      who.disk.clear()
      group.restart(who)
    },
    pass(durationMs) {
      for (let left = durationMs; left > 0; left -= 1) {
        group.nowMs += 1
        const due = agenda.get(group.nowMs)
        if (due !== undefined) for (const action of due) action()
        for (const who of participants) {
          if (who.wakeMs > group.nowMs) continue
          who.machine.tick(group.nowMs)
          flush(who)
        }
      }
    },
  }
  return group
}
