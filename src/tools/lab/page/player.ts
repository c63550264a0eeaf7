/**
 * Plays a run. It moves the playhead over the recorded scenes, and continues the simulation at their end. An action in the
 * past forks the run. Commands are queued, because calls of a `World` must not overlap.
 */
import { batch, computed, type Signal, signal } from '@preact/signals'
import type { Text } from '../world/appearance.ts'
import type { Experiment } from '../world/experiment.ts'
import { formatLink, type Link } from '../world/link.ts'
import type { Action } from '../world/scene.ts'
import { advance, currentGoal, newWorld, playCounterexample, playTour } from '../world/tour.ts'
import { actionsMax, runMsMax, type World } from '../world/world.ts'
import { reducesMotion } from './settings.ts'

const { version } = document.documentElement.dataset
/** Browsers limit how often the URL may be replaced: Safari to 100 times in 30 s. */
const urlEveryMs = 500
const limitText: Text = [
  'This run is at its limit. Go back, or begin a new one.',
  '本次运行已达上限。请后退，或重新运行。',
]

export class Player {
  readonly experiment: Experiment
  /** The playhead. Its time is fractional, so that messages move smoothly. */
  readonly head: Signal<{ readonly world: World; readonly atMs: number }>
  readonly scene = computed(() => this.head.value.world.sceneAt(this.head.value.atMs))
  /** `waiting` resumes at the user's next action. `stopped` was chosen by the user, and does not. */
  readonly mode = signal<'playing' | 'waiting' | 'stopped'>('waiting')
  /** Real time for each unit of virtual time. */
  readonly slowdown: Signal<number>
  readonly chosen: Signal<string>
  readonly toast = signal<{ readonly text: Text; readonly undo?: () => void } | undefined>(
    undefined,
  )
  readonly isBusy = signal(false)
  #queue = Promise.resolve()
  #frame = 0
  /** The end of the recording that is being replayed. Without it, playing continues the simulation. */
  #stopAtMs: number | undefined
  #isClosed = false
  #urlUpdatedAtMs = 0

  constructor(world: World, link: Link) {
    this.experiment = world.experiment
    this.head = signal({ world, atMs: link.atMs ?? 0 })
    this.slowdown = signal<number>(world.experiment.slowdown)
    this.chosen = signal(world.scene.members[0]?.id ?? '')
    if (link.atMs === undefined && link.endMs > 0) this.#playToEnd(world, 0)
    if ((link.version ?? version) === version) return
    this.toast.value = {
      text: [
        `This link is from Holdfast ${link.version}. The run may differ in ${version}.`,
        `此链接来自 Holdfast ${link.version}，在 ${version} 中运行结果可能不同。`,
      ],
    }
  }

  get world(): World {
    return this.head.peek().world
  }

  /** Is it playing towards the end of a recording? */
  get isReplaying(): boolean {
    return this.mode.value === 'playing' && this.#stopAtMs !== undefined
  }

  get #nowMs(): number {
    return Math.floor(this.head.peek().atMs)
  }

  close(): void {
    this.#isClosed = true
  }

  toggle(): void {
    this.#command(() => {
      if (this.mode.value === 'playing') this.mode.value = 'stopped'
      else this.#play()
    })
  }

  /** Does not update the URL, because browsers rate-limit that and dragging seeks often. */
  seek(atMs: number): void {
    this.#enqueue(() => {
      this.mode.value = 'stopped'
      this.#show(this.world, Math.max(0, Math.min(this.world.nowMs, Math.round(atMs))))
    })
  }

  /** Moves to the previous or next event. */
  step(direction: 'back' | 'on'): void {
    this.#enqueue(async () => {
      const world = this.world
      const nowMs = this.#nowMs
      this.mode.value = 'stopped'
      if (direction === 'back') return this.#show(world, world.sceneAt(Math.max(0, nowMs - 1)).atMs)
      await world.runTo(nowMs + 500, ({ atMs }) => atMs > nowMs)
      this.#show(world, world.scenes.find(({ atMs }) => atMs > nowMs)?.atMs ?? world.nowMs)
    })
  }

  act(action: Action): void {
    this.#command(async () => {
      const world = await this.#forkAtHead()
      const { progress } = world.scene
      if (world.actions.length === actionsMax) this.toast.value = { text: limitText }
      await world.act(action)
      this.#show(world, world.nowMs)
      if (this.mode.value === 'stopped') return
      const hasMetGoal = world.scene.progress !== progress
      if (hasMetGoal && this.#needsUser()) this.mode.value = 'waiting'
      else if (!reducesMotion || this.mode.value === 'playing') this.#play()
    })
  }

  /** Completes the current goal. If the user has made it unreachable, this returns to the tour's run. */
  help(): void {
    this.#command(async () => {
      if (this.isReplaying) {
        this.mode.value = 'waiting'
        return this.#show(this.world, this.world.nowMs)
      }
      let world = await this.#forkAtHead()
      let fromMs = world.nowMs
      const { progress } = world.scene
      if (!(await advance(world))) {
        this.#offerUndo(
          [
            'The goal could no longer be reached, so the tour went back to its own run.',
            '当前状态无法达成目标，导览已回到预设的运行。',
          ],
          await this.world.fork(fromMs),
        )
        world = await playTour(this.experiment, progress)
        fromMs = world.nowMs
        await advance(world)
      }
      this.#playToEnd(world, fromMs)
    })
  }

  openStep(step: number): void {
    this.#replace(() => playTour(this.experiment, { step, goal: 0 }))
  }

  newRun(): void {
    this.#replace(() => newWorld(this.experiment, Math.floor(Math.random() * 100_000)))
  }

  showCounterexample(): void {
    this.#replace(() => playCounterexample(this.experiment), 0)
  }

  async copyLink(): Promise<void> {
    this.#updateUrl()
    try {
      await navigator.clipboard.writeText(location.href)
      this.toast.value = {
        text: ['Copied. The link replays this run.', '已复制。打开链接即可重现这次运行。'],
      }
    } catch {
      this.toast.value = {
        text: ['The link in the address bar replays this run.', '地址栏中的链接可以重现这次运行。'],
      }
    }
  }

  #replace(make: () => Promise<World>, fromMs?: number): void {
    this.#command(async () => {
      if (this.world.actions.length > 0)
        this.#offerUndo(['This is another run.', '已换成另一次运行。'])
      const world = await make()
      this.#playToEnd(world, fromMs ?? world.nowMs)
    })
  }

  /** Returns a world whose current time is the playhead, forking if that is in the past. */
  async #forkAtHead(): Promise<World> {
    const world = this.world
    const nowMs = this.#nowMs
    if (world.actions.some(({ atMs }) => atMs > nowMs)) {
      this.#offerUndo([
        `What you did after ${nowMs} ms is gone.`,
        `${nowMs} ms 之后的操作不再保留。`,
      ])
    }
    return nowMs === world.nowMs ? world : world.fork(nowMs)
  }

  #offerUndo(text: Text, world = this.world): void {
    const nowMs = this.#nowMs
    const undo = () =>
      this.#command(() => {
        this.toast.value = undefined
        this.mode.value = 'stopped'
        this.#show(world, nowMs)
      })
    this.toast.value = { text, undo }
  }

  /** Whether the step is complete, or its next goal needs an action and not only time. */
  #needsUser(): boolean {
    const goal = currentGoal(this.experiment, this.scene.value)
    return goal === undefined || goal.help !== undefined
  }

  /** When the goal changes, this also selects the member that the goal concerns. */
  #show(world: World, atMs: number): void {
    const before = this.scene.value.progress
    batch(() => {
      this.head.value = { world, atMs }
      const scene = this.scene.value
      if (scene.progress.step === before.step && scene.progress.goal === before.goal) return
      const target = currentGoal(this.experiment, scene)?.help?.(scene)[0]?.[1]
      if (target?.length === 1) this.chosen.value = target
    })
  }

  #playToEnd(world: World, fromMs: number): void {
    this.#show(world, reducesMotion ? world.nowMs : fromMs)
    if (this.#nowMs < world.nowMs) this.#play(world.nowMs)
    else this.mode.value = 'waiting'
  }

  #play(stopAtMs?: number): void {
    this.#stopAtMs = stopAtMs
    this.mode.value = 'playing'
    this.#requestFrame(performance.now())
  }

  #requestFrame(lastMs: number): void {
    cancelAnimationFrame(this.#frame)
    this.#frame = requestAnimationFrame((realMs) => {
      this.#enqueue(async () => {
        if (this.mode.value !== 'playing') return
        // A tab that was hidden does not catch up.
        await this.#advanceBy(Math.max(0, Math.min(100, realMs - lastMs)) / this.slowdown.value)
        // A link that ended at the last action would not show what the action led to.
        if (realMs - this.#urlUpdatedAtMs >= urlEveryMs) this.#updateUrl()
        this.#requestFrame(realMs)
      })
    })
  }

  /** Stops when the tour needs the user, because some goals must be met within milliseconds. */
  async #advanceBy(durationMs: number): Promise<void> {
    const { world, atMs } = this.head.value
    const { progress } = world.scene
    const endMs = this.#stopAtMs ?? runMsMax
    const nextMs = Math.min(endMs, atMs + durationMs)
    await world.runTo(Math.floor(nextMs), (scene) => scene.progress !== progress)
    const hasMetGoal = world.scene.progress !== progress
    this.#show(world, hasMetGoal ? world.nowMs : nextMs)
    const shouldWait = nextMs >= endMs || (hasMetGoal && this.#needsUser())
    if (!shouldWait) return
    if (nextMs === runMsMax) this.toast.value = { text: limitText }
    this.mode.value = 'waiting'
    this.#updateUrl()
  }

  #updateUrl(): void {
    if (this.#isClosed) return
    this.#urlUpdatedAtMs = performance.now()
    const { seed, actions, nowMs: endMs } = this.world
    const atMs = this.mode.value !== 'playing' && this.#nowMs < endMs ? this.#nowMs : undefined
    history.replaceState(
      null,
      '',
      formatLink({ page: this.experiment.id, version, seed, actions, endMs, atMs }),
    )
  }

  #command(work: () => void | Promise<void>): void {
    this.isBusy.value = true
    this.#enqueue(work)
    this.#enqueue(() => {
      this.isBusy.value = false
      this.#updateUrl()
    })
  }

  #enqueue(work: () => void | Promise<void>): void {
    this.#queue = this.#queue.then(() => (this.#isClosed ? undefined : work())).catch(reportError)
  }
}

export interface PlayerProps {
  readonly player: Player
}
