/**
 * Rule 9. Above capacity, useful work stays near capacity, memory stays bounded, and the excess is refused early and reported.
 * Protection does not switch off. Full service returns when the load falls.
 */
import {
  check,
  checkRefusals,
  eventually,
  names,
  pause,
  succeeds,
  time,
  watch,
} from '../harness/checks.ts'
import type { Rule } from '../harness/plan.ts'
import type { Process, Scene } from '../harness/scene.ts'

const handlerMs = 1_000
const timeoutMs = 3 * handlerMs
/** More than any probe has. */
const slotsMax = 400

/** Callers that share a key compete for its slots. Stored work of one key would have only one. */
const keyOf = ({ probe }: Scene, id: string) =>
  probe.keys && probe.excess !== 'stored' ? 'hot' : id

/** How many callbacks run at once. */
async function countSlots(scene: Scene, own: Process): Promise<number> {
  const proceed = scene.block('count')
  const calls = names('count', slotsMax).map((id) => watch(own.run(keyOf(scene, id), id)))
  await time.sleep(2_000)
  const slots = scene.calls.filter(({ hasEnded }) => !hasEnded).length
  proceed()
  await eventually(() => calls.every((call) => call.isSettled), 'a call never ended', 60_000)
  if (scene.probe.excess === 'stored')
    await eventually(() => scene.calls.length >= slotsMax, 'a backlog without work stalled', 10_000)
  await time.sleep(10_000)
  return slots
}

/** Begins operations at a steady rate, without waiting for them. */
async function arrive(own: Process, phase: string, perHandler: number, forMs: number) {
  const stepMs = 50
  const calls = []
  for (let atMs = 0; atMs < forMs; atMs += stepMs) {
    while (calls.length <= (atMs * perHandler) / handlerMs) {
      const id = `${phase}-${calls.length}`
      calls.push(Object.assign(watch(own.run(keyOf(own.scene, id), id)), { id }))
    }
    await time.sleep(stepMs)
  }
  return calls
}

/** Some features learn how long their callbacks take, and do not count those that seem to hang. */
async function useSlowCallbacks(scene: Scene, own: Process, phase: string) {
  scene.behave = () => time.sleep(handlerMs)
  if (scene.probe.excess === 'stored')
    await Promise.all(names(phase, 16).map((id) => own.complete(id)))
  scene.calls.length = 0
}

async function saturate(scene: Scene) {
  const own = await scene.warm()
  await useSlowCallbacks(scene, own, 'first')
  const slots = await countSlots(scene, own)
  check(slots > 0 && slots < slotsMax, `it has ${slots} slots`)
  await useSlowCallbacks(scene, own, 'second')
  return { own, slots }
}

const failuresOf = (calls) => calls.filter((call) => call.hasFailed)

export const overload: Rule = {
  name: 'overload',
  cases: {
    refused: {
      applies: (probe) => probe.excess === 'refused',
      isSimulated: true,
      async run(scene) {
        scene.tuning = { timeoutMs }
        const { own, slots } = await saturate(scene)
        const calls = await arrive(own, 'excess', 2 * slots, 10 * timeoutMs)
        await time.sleep(timeoutMs + 2 * handlerMs)
        check(
          calls.every((call) => call.isSettled),
          'a call outlasted its limit',
        )
        // The first calls meet an empty queue.
        const later = calls.slice(calls.length / 2)
        const useful = later.length - failuresOf(later).length
        const capacity = (slots * 5 * timeoutMs) / handlerMs
        check(useful >= 0.8 * capacity, `${useful} calls succeeded, with capacity for ${capacity}`)
        const started = new Set(scene.calls.map(({ id }) => id))
        const unclear = failuresOf(later).filter(
          ({ id, error }) => started.has(id) || error.outcome !== 'not-applied',
        )
        check(
          unclear.length <= 0.2 * capacity,
          `${unclear.length} of ${later.length} calls were not refused in time: ${unclear[0]?.error.message}`,
        )
        // Callers that wait for one key have chosen to, and learn of it from their error.
        const isContention = scene.probe.keys && scene.probe.callback === 'caller'
        const warnings = own.events.filter((event) => event.isProblem)
        check(isContention || warnings.length > 0, 'no warning reports the overload')
        check(
          warnings.length <= 20,
          `${warnings.length} warnings, such as ${warnings.at(-1)?.name}`,
        )
        const after = await arrive(own, 'after', slots / 2, timeoutMs)
        await time.sleep(timeoutMs + handlerMs)
        const [failure] = failuresOf(after)
        check(
          !failure,
          `${failuresOf(after).length} of ${after.length} calls failed after the overload, first ${failure?.id}: ${failure?.error.message}`,
        )
      },
    },
    stored: {
      applies: (probe) => probe.excess === 'stored',
      isSimulated: true,
      async run(scene) {
        const { own, slots } = await saturate(scene)
        const rounds = 10
        const calls = await arrive(own, 'excess', 2 * slots, rounds * handlerMs)
        const [useful, capacity] = [scene.calls.length, slots * rounds]
        check(useful >= 0.8 * capacity, `${useful} callbacks ran, with capacity for ${capacity}`)
        check(useful <= capacity + slots, `${useful} callbacks ran in ${slots} slots`)
        await eventually(
          () => scene.calls.length >= calls.length,
          'the backlog did not drain near capacity',
          2 * rounds * handlerMs,
        )
        await time.sleep(10_000)
        check(failuresOf(calls).length === 0, `a call failed: ${failuresOf(calls)[0]?.error}`)
        const twice = scene.calls.find(({ id }) => scene.callsOf(id).length > 1)
        check(!twice, `the callback of ${twice?.id} ran twice`)
      },
    },
    'no slots': {
      applies: (probe) => probe.callback && !probe.excess,
      isSimulated: true,
      async run(scene) {
        const slots = await countSlots(scene, await scene.warm())
        check(slots === slotsMax, `it has ${slots} slots, so its probe needs "excess"`)
      },
    },
    flood: {
      isSimulated: true,
      async run(scene) {
        const own = await scene.warm()
        // The engine is distant but healthy, so calls wait for seconds inside the process.
        own.link.delay(100)
        const calls = names('flood', scene.probe.callers < 40 ? 500 : 2_500).map((id) =>
          watch(own.run(id)),
        )
        await eventually(
          () => calls.every((call) => call.isSettled),
          'a call never ended',
          3_600_000,
        )
        checkRefusals(calls)
        const outage = own.events.find(({ name, fields }) => fields.task || /Lost$/.test(name))
        check(!outage, `a healthy engine caused ${outage?.name}`)
        own.link.delay(1)
        await succeeds(own.run('after'), 'a call after the flood')
      },
    },
    burst: {
      applies: (probe) => !probe.isSimulated,
      async run(scene) {
        const { callers = 40 } = scene.probe
        const own = await scene.warm()
        const proceed = scene.block('burst')
        const calls = names('burst', 2 * callers).map((id) => watch(own.run(id)))
        await pause(200)
        proceed()
        await eventually(() => calls.every((call) => call.isSettled), 'a call never ended', 60_000)
        checkRefusals(calls)
        await own.complete('after')
      },
    },
  },
}
