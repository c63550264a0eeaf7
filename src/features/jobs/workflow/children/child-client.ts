/**
 * Access to the child of a run without its definition, which a console or a later release may lack.
 */
import { ClosedError } from '../../../../core/errors/errors.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import { openOnce } from '../../../../core/runtime/lifecycle/open-once.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { createJobClient } from '../../core/job-client.ts'
import { parseMeta } from '../../core/values.ts'
import type { ChildAddress } from '../replay/entries.ts'

/** The most children that are read or changed at once. */
const batchMax = 500

export async function inBatches<Item, Result>(
  items: readonly Item[],
  action: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = []
  for (let from = 0; from < items.length; from += batchMax)
    results.push(...(await Promise.all(items.slice(from, from + batchMax).map(action))))
  return results
}

export interface StoredChild {
  readonly client: JobClient
  /** Absent if it has expired, or was never added. */
  readonly job: StoredJob | undefined
}

export type ChildLookup = (child: ChildAddress) => Promise<StoredChild>

/** Children of one name share a client, and so their round trips. The clients are closed when `use` has ended. */
export async function withChildren<Result>(
  parent: JobClient,
  use: (find: ChildLookup) => Promise<Result>,
): Promise<Result> {
  const { node } = parent.options
  const clients = new Map<string, JobClient>()
  const getKinds = openOnce(() => readKinds(parent))

  const find: ChildLookup = async ({ name, id }) => {
    const kind = (await getKinds()).get(name)
    const getClient = (retention: object): JobClient => {
      const key = JSON.stringify([name, retention])
      const options = { node, name, kind: kind ?? 'job', isPublished: false, ...retention }
      const client = clients.get(key) ?? createJobClient(options)
      clients.set(key, client)
      return client
    }
    // A read would declare the name, perhaps with the wrong kind.
    const job = kind === undefined ? undefined : await getClient({}).getStored(id)
    const { retainMs, retainFailedMs } = parseMeta(job?.meta ?? '{}')
    return { client: getClient({ retainMs, retainFailedMs }), job }
  }

  try {
    return await use(find)
  } finally {
    for (const client of clients.values())
      await client.close(new ClosedError('the command has ended'))
  }
}

async function readKinds(client: JobClient) {
  return new Map((await (await client.open()).names()).map(({ name, kind }) => [name, kind]))
}
