/**
 * Timed pauses on the engines whose released routines do not know them.
 */
import type { BatchExchangeResult, NamedExchange } from '../../../core/ports/jobs/job-store.ts'

/** The time left of each paused name, by its scope. */
export type Pauses = Map<string, number>

/**
 * Runs exchanges, without the takes and surveys of names in a timed pause. Only such a name causes a second round trip.
 * @param send if any of `checkedScopes` is paused, it changes nothing and returns those pauses.
 */
export async function exchangeUnlessPaused<Result extends BatchExchangeResult>(
  requests: readonly NamedExchange[],
  scopeOf: (name: string) => string,
  send: (
    requests: readonly NamedExchange[],
    checkedScopes: readonly string[],
  ) => Promise<readonly Result[] | Pauses>,
): Promise<readonly Result[]> {
  const fetching = requests.filter(({ exchange }) => exchange.take ?? exchange.survey)
  const response = await send(
    requests,
    fetching.map(({ name }) => scopeOf(name)),
  )
  if (!(response instanceof Map)) return response
  const leftMs = requests.map(({ name }) => response.get(scopeOf(name)))
  const allowed = requests.map(({ name, exchange }, index) => ({
    name,
    exchange:
      leftMs[index] === undefined ? exchange : { writes: exchange.writes, tends: exchange.tends },
  }))
  const results = await exchangeUnlessPaused(allowed, scopeOf, send)
  return results.map((result, index) => withPause(result, leftMs[index]))
}

/** Makes the worker ask again when the pause ends. */
export const withPause = <Result extends BatchExchangeResult>(
  result: Result,
  leftMs: number | undefined,
): Result =>
  leftMs === undefined
    ? result
    : { ...result, nextInMs: Math.min(leftMs, result.nextInMs ?? leftMs) }
