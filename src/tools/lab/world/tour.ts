/**
 * Plays tours automatically from each goal's `help` actions: one goal for "Do it for me", or all of them.
 */
import type { Experiment, Goal, Move } from './experiment.ts'
import type { Scene } from './scene.ts'
import { World } from './world.ts'

export const tourSeed = 7
/** A goal that takes longer is out of reach. */
const goalMsMax = 5_000

/** `undefined`: the step is complete. */
export function currentGoal({ tour }: Experiment, { progress }: Scene): Goal<unknown> | undefined {
  return tour[progress.step]?.goals[progress.goal]
}

export function newWorld(experiment: Experiment, seed: number = tourSeed): Promise<World> {
  return World.replay(experiment, { seed, actions: [], endMs: 0 })
}

/** Meets the present goal, or begins the next step. @returns `false`: the tour is over, or the goal is out of reach. */
export async function advance(world: World): Promise<boolean> {
  const { progress } = world.scene
  const goal = currentGoal(world.experiment, world.scene)
  const isMet = (scene: Scene): boolean => scene.progress !== progress
  await (goal === undefined ? world.act(['next', 'step']) : play(world, { ...goal, isMet }))
  return isMet(world.scene)
}

/** The tour from its start until this goal is set. Default: to its end. */
export async function playTour(
  experiment: Experiment,
  until: { readonly step: number; readonly goal: number } = { step: 3, goal: 0 },
): Promise<World> {
  const world = await newWorld(experiment)
  for (;;) {
    const { step, goal } = world.scene.progress
    const isReached = step > until.step || (step === until.step && goal >= until.goal)
    if (isReached || !(await advance(world))) return world
  }
}

export async function playCounterexample(experiment: Experiment): Promise<World> {
  const world = await newWorld(experiment)
  for (const move of experiment.counterexample?.moves ?? []) await play(world, move)
  return world
}

async function play(world: World, move: Move<unknown>): Promise<void> {
  for (const action of move.help?.(world.scene) ?? []) await world.act(action)
  await world.runTo(world.nowMs + goalMsMax, move.isMet)
}
