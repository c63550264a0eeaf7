/**
 * Decides any number of equal takes in one round trip, so that a flood on one key costs the store almost nothing.
 *
 * The callers are split into shares that halve, such as 50, 25, 13, 6, 3, 2 and 1 for a capacity of 100, and each share is one
 * request with the sum of their costs. In that order, the shares that are granted add up to exactly what the limit has left. A
 * last request for a single caller gets the refusal that holds for all the others.
 */
import type { RateAnswer, RateAsk, RateStore } from '../../ports/rate-store.ts'

/** @returns an answer for each caller, with the allowed ones first. */
export async function takeEqual(
  store: RateStore,
  requests: readonly RateAsk[],
  callers: number,
): Promise<RateAnswer[]> {
  const fitting = requests.map(({ algorithm, count, burst = count, cost }) =>
    Math.floor((algorithm === 'bucket' ? burst : count) / cost),
  )
  const answers: RateAnswer[] = []
  while (answers.length < callers) {
    const shares = [...halves(Math.min(callers - answers.length - 1, ...fitting)), 1]
    const results = await Promise.all(
      shares.map((share) =>
        store.take(requests.map((ask) => ({ ...ask, cost: ask.cost * share }))),
      ),
    )
    for (const [index, result] of results.entries()) {
      if (!result.allowed) continue
      for (let later = (shares[index] as number) - 1; later >= 0; later -= 1) {
        const limits = result.limits.map((left, place) => {
          return { ...left, remaining: left.remaining + later * (requests[place] as RateAsk).cost }
        })
        answers.push({ allowed: true, limits })
      }
    }
    const last = results.at(-1) as RateAnswer
    while (!last.allowed && answers.length < callers) answers.push(last)
  }
  return answers
}

function halves(total: number): number[] {
  const share = Math.ceil(total / 2)
  return total === 0 ? [] : [share, ...halves(total - share)]
}
