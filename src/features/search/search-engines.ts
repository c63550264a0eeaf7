/**
 * Combines several SQLite files or Postgres servers into one driver for the `search` port. Replica `c` of shard `s` is on
 * engine `s + c` modulo the number of engines, so no engine has two replicas of a shard.
 */
import {
  CapabilityMissingError,
  ClosedError,
  InvalidArgumentError,
} from '../../core/errors/errors.ts'
import { requireList, shownValue } from '../../core/options/arguments.ts'
import type { Driver, DriverContext, DriverStores } from '../../core/ports/driver.ts'

/**
 * Spreads the shards and replicas of search indexes over several SQLite files or Postgres servers.
 *
 * @param engines 1 to 64, in the same order in all processes. Each is opened on first use, so one may be down.
 * @experimental
 * @example
 * holdfast({ namespace: 'shop', search: searchEngines([postgres('postgres://one/search'), postgres('postgres://two/search')]) })
 */
export function searchEngines(engines: readonly Driver<'search'>[]): Driver<'search'> {
  requireList('engines of searchEngines()', engines, 64)
  for (const engine of engines) {
    if (engine?.offers?.search === true) continue
    throw new InvalidArgumentError(
      `an engine of searchEngines() is ${shownValue(engine?.name ?? engine)}; expected a driver that offers search`,
    )
  }
  return {
    name: [...new Set(engines.map(({ name }) => name))].join(' and '),
    offers: { search: true },
    open: async (context) => createPlacedStores(engines, { ...context, ports: ['search'] }),
  }
}

function createPlacedStores(
  engines: readonly Driver<'search'>[],
  context: DriverContext,
): DriverStores<'search'> {
  const opened = new Map<number, Promise<DriverStores<'search'>>>()
  let isClosed = false

  function storesAt(index: number): Promise<DriverStores<'search'>> {
    if (isClosed) throw new ClosedError('the search engines were closed')
    const opening =
      opened.get(index) ??
      (engines[index] as Driver<'search'>).open(context).catch((error: unknown) => {
        opened.delete(index)
        throw error
      })
    opened.set(index, opening)
    return opening
  }

  return {
    search: {
      capabilities: { distributes: false, copiesMax: engines.length },
      async open(definition) {
        const index = (definition.shard + definition.copy) % engines.length
        const { search } = await storesAt(index)
        if (search.capabilities.distributes) {
          throw new CapabilityMissingError(
            `driver "${engines[index]?.name}" places shards by itself; expected it alone under \`search\``,
          )
        }
        const layout = `${definition.layout}; engine ${index + 1} of ${engines.length}`
        return search.open({ ...definition, layout })
      },
      // Any engine that has the index knows its layout, so the others may be down. Only the first can say that there is none.
      async layoutOf(index, copy) {
        const places = copy === undefined ? [...engines.keys()] : [copy % engines.length]
        const asked = places.map(async (at) => (await storesAt(at)).search.layoutOf?.(index))
        const found = await Promise.any(
          asked.map(async (layout) => (await layout) ?? Promise.reject(layout)),
        ).catch(() => asked[0])
        return found?.replace(/; engine \d+ of \d+$/, '')
      },
      async drop(index) {
        await Promise.all(engines.map(async (_, at) => (await storesAt(at)).search.drop?.(index)))
      },
    },
    async close() {
      isClosed = true
      const results = await Promise.allSettled(opened.values())
      await Promise.all(
        results.map((result) => result.status === 'fulfilled' && result.value.close()),
      )
    },
  }
}
