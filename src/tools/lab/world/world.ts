/**
 * A deterministic simulation of one experiment, in whole virtual milliseconds. The seed and the actions decide
 * everything, and every scene is recorded. Calls that return a promise must not overlap.
 *
 * A member is one instance of the protocol under test, and its host is the machine, whose disk and clock outlive a restart. A step
 * is one call into a member, after which its messages and notes are collected. A scene is the immutable state after a step.
 *
 * Each millisecond first puts the arriving messages into inboxes. Then each host in turn advances its clock and, if it is running,
 * receives its inbox and gets a tick if one is due. The user's actions come last. A shared link holds only a `Run`, so changing
 * this order changes what existing links show.
 */
import { createDraws, hashText } from '../../../testing/simulator/seeded-random.ts'
import { describeAction, isPossible, valueAt } from './actions.ts'
import type { Note } from './appearance.ts'
import type { Experiment, Member } from './experiment.ts'
import { Network, type Packet } from './network.ts'
import { type Action, countUntil, type MemberState, type Scene, type TimedAction } from './scene.ts'

/** At these limits, time stops and actions are ignored. They bound the cost of replaying a link. */
export const runMsMax = 30_000
export const actionsMax = 200
const slowRate = 0.25

export interface Run {
  readonly seed: number
  readonly actions: readonly TimedAction[]
  readonly endMs: number
}

interface Host {
  readonly id: string
  member: Member<unknown, unknown>
  status: MemberState<unknown>['status']
  disk: { saved?: unknown }
  incarnation: number
  /** The host's own time. It advances by `rate` in each millisecond of the world, also while the host is paused or down. */
  clockMs: number
  rate: number
  /** What has arrived; it waits here during a pause. */
  inbox: Packet[]
}

export class World {
  readonly experiment: Experiment
  readonly seed: number
  readonly network: Network
  readonly actions: TimedAction[] = []
  /** The last scene of each millisecond in which something happened. */
  readonly scenes: Scene[] = []
  scene: Scene
  nowMs = 0
  readonly #hosts: readonly Host[]
  /** For each invariant, what its check remembers from earlier scenes, such as the first leader of each term. */
  readonly #memories: readonly Map<string, string>[]
  #valueCount = 0

  /** Actions that are not possible at their time are left out. */
  static async replay(experiment: Experiment, { seed, actions, endMs }: Run): Promise<World> {
    const world = new World(experiment, seed)
    for (const host of world.#hosts) await world.#runStep(host)
    for (const { atMs, action } of actions) {
      if (atMs > endMs) break
      await world.runTo(atMs)
      await world.act(action)
    }
    await world.runTo(endMs)
    return world
  }

  private constructor(experiment: Experiment, seed: number) {
    this.experiment = experiment
    this.seed = seed
    this.network = new Network(createDraws(seed))
    this.#memories = experiment.invariants.map(() => new Map())
    this.#hosts = Object.keys(experiment.places).map((id) => {
      const machine = { id, disk: {}, incarnation: 1, clockMs: 0 }
      const status = experiment.absent?.includes(id) ? 'down' : 'running'
      return { ...machine, status, rate: 1, inbox: [], member: this.#start(machine) }
    })
    const members = this.#hosts.map((host) => this.#snapshot(host))
    const progress = { step: 0, goal: 0, sinceMs: 0, sinceNote: 0 }
    this.scene = { atMs: 0, members, cuts: [], notes: [], violations: [], progress }
  }

  sceneAt(atMs: number): Scene {
    return this.scenes[countUntil(this.scenes, atMs, (scene) => scene.atMs) - 1] ?? this.scene
  }

  /** Another world with the same past up to `endMs`. */
  fork(endMs: number): Promise<World> {
    return World.replay(this.experiment, { seed: this.seed, actions: this.actions, endMs })
  }

  async runTo(endMs: number, isDone?: (scene: Scene) => boolean): Promise<void> {
    while (this.nowMs < Math.min(endMs, runMsMax) && !isDone?.(this.scene)) {
      this.nowMs += 1
      for (const packet of this.network.arrivals(this.nowMs, this.scene.cuts)) {
        const host = this.#hosts.find(({ id }) => id === packet.flight.to)
        if (host?.status === 'down') packet.flight.lostMs = this.nowMs
        else host?.inbox.push(packet)
      }
      for (const host of this.#hosts) {
        host.clockMs += host.rate
        const clockMs = Math.floor(host.clockMs)
        while (host.status === 'running' && host.inbox.length > 0) {
          const { flight, message } = host.inbox.shift() as Packet
          await this.#runStep(host, () => host.member.receive(clockMs, flight.from, message))
        }
        if (host.status === 'running' && host.member.wakeAtMs() <= clockMs) {
          await this.#runStep(host, () => host.member.tick(clockMs))
        }
      }
    }
  }

  /** Acts after all events of the present millisecond. An action that is not possible changes nothing. */
  async act(action: Action): Promise<void> {
    const { experiment, scene } = this
    if (this.actions.length === actionsMax || !isPossible(experiment, scene, action)) return
    this.actions.push({ atMs: this.nowMs, action })
    const [verb, target] = action
    if (verb === 'next')
      return this.#record({ progress: this.#progress(scene.progress.step + 1, 0) })
    const request = experiment.requests.find((kind) => kind.verb === verb)
    const value = request?.hasValue ? valueAt(this.#valueCount++) : ''
    this.#addNote(target, describeAction(experiment, action, value), true)
    const host = this.#hosts.find(({ id }) => id === target)
    // The verb is `cut` or `join`, and the target lists links, such as `ab.ac`.
    if (host === undefined) {
      const links = new Set(target.split('.'))
      const others = scene.cuts.filter((link) => !links.has(link))
      return this.#record({ cuts: verb === 'cut' ? [...others, ...links] : others })
    }
    await this.#runStep(host, () => {
      if (request === undefined) this.#inject(host, verb)
      else host.member.request?.(Math.floor(host.clockMs), verb, value)
    })
  }

  /** `wipe` replaces the member too, so that its view shows the empty disk, but the host stays down. `right` undoes `slow`. */
  #inject(host: Host, fault: string): void {
    if (fault === 'wipe') host.disk = {}
    if (fault === 'wipe' || fault === 'start') {
      host.incarnation += 1
      host.inbox = []
      host.member = this.#start(host)
    }
    if (fault === 'kill') host.status = 'down'
    if (fault === 'pause') host.status = 'paused'
    if (fault === 'start' || fault === 'resume') host.status = 'running'
    if (fault === 'slow' || fault === 'right') host.rate = fault === 'slow' ? slowRate : 1
  }

  #start({
    id,
    disk,
    incarnation,
    clockMs,
  }: Pick<Host, 'id' | 'disk' | 'incarnation' | 'clockMs'>): Host['member'] {
    const draws = createDraws(hashText(`${this.seed} ${id} ${incarnation}`))
    return this.experiment.start({ id, disk, incarnation, draws, nowMs: Math.floor(clockMs) })
  }

  /** A member that throws crashes, as its process would. */
  async #runStep(host: Host, step?: () => void): Promise<void> {
    try {
      step?.()
      if (host.member.isAsync) await nextMacrotask()
      if (host.status === 'running') {
        const { send, events } = host.member.take()
        for (const outgoing of send)
          this.network.send(this.nowMs, host.id, outgoing, this.experiment.shape(outgoing.message))
        for (const note of events) this.#addNote(host.id, note, false)
      }
    } catch (error) {
      host.status = 'down'
      const text = [`${host.id} crashes: ${error}`, `${host.id} 崩溃：${error}`] as const
      this.#addNote(host.id, { kind: 'crashed', tone: 'bad', text }, false)
    }
    this.#record({
      members: this.scene.members.with(this.#hosts.indexOf(host), this.#snapshot(host)),
    })
  }

  #snapshot({ id, member, status, rate, clockMs }: Host): MemberState<unknown> {
    const view = member.view()
    const wakeAtMs = this.nowMs + (member.wakeAtMs() - clockMs) / rate
    return { id, status, view, wakeAtMs, isSlow: rate < 1, style: this.experiment.style(view) }
  }

  #addNote(who: string, note: Note, isAction: boolean): void {
    const notes = [...this.scene.notes, { ...note, who, isAction, atMs: this.nowMs }]
    this.scene = { ...this.scene, notes }
  }

  #progress(step: number, goal: number): Scene['progress'] {
    return { step, goal, sinceMs: this.nowMs, sinceNote: this.scene.notes.length }
  }

  /**
   * Makes the next scene. Each invariant keeps its first violation, and the guided tour passes every goal that is now met. Both are
   * checked after every step, although `scenes` keeps only the last scene of a millisecond.
   */
  #record(change: Partial<Scene>): void {
    const { invariants, tour } = this.experiment
    const scene = { ...this.scene, ...change, atMs: this.nowMs }
    scene.violations = this.#memories.map(
      (memory, at) => scene.violations[at] ?? invariants[at]?.violation(scene, memory),
    )
    while (tour[scene.progress.step]?.goals[scene.progress.goal]?.isMet(scene)) {
      scene.progress = this.#progress(scene.progress.step, scene.progress.goal + 1)
    }
    if (this.scenes.at(-1)?.atMs === this.nowMs) this.scenes.pop()
    this.scenes.push(scene)
    this.scene = scene
  }
}

/** Resolves after all pending promise callbacks. Unlike a timer, a message is not delayed by browsers. */
function nextMacrotask(): Promise<void> {
  const { port1, port2 } = new MessageChannel()
  return new Promise((resolve) => {
    port1.addEventListener('message', () => {
      port1.close()
      resolve()
    })
    port1.start()
    port2.postMessage(undefined)
  })
}
