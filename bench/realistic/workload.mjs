/** The load of a typical service. Every contestant gets the same sequence of jobs. */
import { randomBytes } from 'node:crypto'

export const processes = { senders: 4, workers: 2 }
/** The requests that a sending process serves at once. Each awaits its job's storage. */
export const callersPerSender = 16
export const retryDelayMs = 1_000
/** Completed jobs that Redis keeps for each name. */
export const retainedMax = 1_000

const weights = Array.from({ length: 40 }, (_, index) => 1 / (index + 1))
const totalWeight = weights.reduce((sum, weight) => sum + weight)

/** A Zipf distribution: the first name has 23 % of the traffic, and the last 0.6 %. */
export const names = weights.map((weight, index) => ({
  name: `job-${index}`,
  share: weight / totalWeight,
  concurrency: Math.max(8, Math.round((400 * weight) / totalWeight)),
}))

/** Monotonic, and the same in all processes of a machine. */
export const nowMs = () => Number(process.hrtime.bigint() / 1_000n) / 1_000

/** The generator of Park and Miller. */
export function seededRandom(seed) {
  let state = 123_456_789 * (seed + 1)
  return () => {
    state = (state * 48_271) % 2_147_483_647
    return state / 2_147_483_647
  }
}

const body = randomBytes(705).toString('base64')

/** An input of 1 kB. The handler waits 5 to 50 ms; 2 % fail once, and 5 % are delayed by a second. */
export function nextJob(random, begunAtMs) {
  let rest = random()
  const { name } =
    names.find(({ share }) => {
      rest -= share
      return rest < 0
    }) ?? names[0]
  const delayMs = random() < 0.05 ? 1_000 : 0
  const [waitMs, failsOnce] = [Math.round(5 + 45 * random()), random() < 0.02]
  return { name, delayMs, input: { begunAtMs, delayMs, waitMs, failsOnce, body } }
}
