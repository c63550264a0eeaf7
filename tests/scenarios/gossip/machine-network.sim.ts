/** A network for pure machines, in steps of a millisecond: it loses, doubles and reorders, and its members crash and pause. */
import type { Machine } from '../../../src/core/protocols/machine.ts'
import { createDraws, seedKey } from '../../../src/testing/simulator/seeded-random.ts'

export interface Station<Hosted> {
  readonly name: string
  readonly machine: Hosted
  timerMs: number
  /** Until then its timer and its messages wait. `Infinity`: it has crashed. */
  resumeMs: number
}

export class MachineNetwork<Hosted extends Machine<Message, Event>, Message, Event> {
  readonly stations: Map<string, Station<Hosted>> = new Map()
  readonly random: () => number
  nowMs = 0
  lossShare = 0
  doubleShare = 0
  delayMsMax = 1
  /** Sees each message as it leaves. @returns `false` to drop it. */
  passes: (from: string, to: string, message: Message) => boolean = () => true
  /** Sees each message after the machine, and before the answer leaves. */
  received: (name: string, message: Message) => void = () => {}
  event: (name: string, event: Event) => void = () => {}
  private readonly steps: ((() => void)[] | undefined)[] = []

  constructor(seed: number) {
    const draws = createDraws(seedKey(seed))
    this.random = () => draws.word() / 2 ** 32
  }

  below(limit: number): number {
    return Math.floor(this.random() * limit)
  }

  machine(name: string): Hosted {
    return (this.stations.get(name) as Station<Hosted>).machine
  }

  start(name: string, machine: Hosted): void {
    this.crash(name)
    const station = { name, machine, timerMs: Infinity, resumeMs: 0 }
    this.stations.set(name, station)
    this.flush(station)
  }

  crash(name: string): void {
    this.pause(name, Infinity)
    this.stations.delete(name)
  }

  /** Never shortens a pause: its messages already wait for the later end. */
  pause(name: string, forMs: number): void {
    const station = this.stations.get(name)
    if (station !== undefined) station.resumeMs = Math.max(station.resumeMs, this.nowMs + forMs)
  }

  /** Does nothing to a member that has crashed or is paused. */
  run(name: string, step: (machine: Hosted, nowMs: number) => void): void {
    const station = this.stations.get(name)
    if (station === undefined || station.resumeMs > this.nowMs) return
    step(station.machine, this.nowMs)
    this.flush(station)
  }

  pass(durationMs: number): void {
    for (const endMs = this.nowMs + durationMs; this.nowMs < endMs; this.nowMs++) {
      const steps = this.steps[this.nowMs]
      if (steps === undefined) continue
      for (const step of steps) step()
      this.steps[this.nowMs] = undefined
    }
  }

  /** @returns whether it came true within so many steps. */
  until(isTrue: () => boolean, stepMs: number, stepsMax: number): boolean {
    for (let step = 0; step < stepsMax; step++) {
      if (isTrue()) return true
      this.pass(stepMs)
    }
    return isTrue()
  }

  private at(atMs: number, step: () => void): void {
    if (atMs === Infinity) return
    const steps = this.steps[atMs]
    if (steps === undefined) this.steps[atMs] = [step]
    else steps.push(step)
  }

  private flush(station: Station<Hosted>): void {
    const { name, machine } = station
    const { send, events } = machine.take()
    for (const event of events) this.event(name, event)
    for (const { to, message } of send) {
      if (!this.passes(name, to, message)) continue
      const fate = this.random()
      if (fate < this.lossShare) continue
      const deliver = () => this.deliver(name, to, message)
      this.at(this.nowMs + 1 + this.below(this.delayMsMax), deliver)
      if (fate > 1 - this.doubleShare) this.at(this.nowMs + 1 + this.below(200), deliver)
    }
    const wakeMs = Math.max(this.nowMs, Math.ceil(machine.wakeAtMs()))
    if (wakeMs < station.timerMs) this.setTimer(station, wakeMs)
  }

  private setTimer(station: Station<Hosted>, atMs: number): void {
    station.timerMs = atMs
    this.at(atMs, () => {
      if (station.timerMs !== atMs) return
      if (station.resumeMs > atMs) return this.setTimer(station, station.resumeMs)
      station.timerMs = Infinity
      station.machine.tick(atMs)
      if (station.machine.wakeAtMs() <= atMs)
        throw new Error('a machine is due right after its tick')
      this.flush(station)
    })
  }

  private deliver(from: string, to: string, message: Message): void {
    const station = this.stations.get(to)
    if (station === undefined) return
    // As in Node, after a pause the timers come before the sockets.
    if (station.resumeMs >= this.nowMs) {
      this.at(station.resumeMs + 1, () => this.deliver(from, to, message))
      return
    }
    station.machine.receive(this.nowMs, from, message)
    this.received(to, message)
    this.flush(station)
  }
}
