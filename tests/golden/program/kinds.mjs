/** The kinds of stored data, by the release that first wrote them. A release cannot load the modules of a later one. */
const modules = {
  0.2: ['store-kinds.mjs', 'joined-kinds.mjs'],
  0.3: [
    '0.3/job-kinds.mjs',
    '0.3/workflow-kinds.mjs',
    '0.3/value-kinds.mjs',
    '0.3/console-kinds.mjs',
    '0.3/file-kinds.mjs',
  ],
  0.4: ['0.4/job-kinds.mjs', '0.4/workflow-kinds.mjs', '0.4/database-kinds.mjs'],
  0.5: [
    '0.5/value-kinds.mjs',
    '0.5/job-kinds.mjs',
    '0.5/workflow-kinds.mjs',
    '0.5/transaction-kinds.mjs',
    '0.5/message-kinds.mjs',
    '0.5/shard-kinds.mjs',
    '0.5/file-kinds.mjs',
  ],
  0.6: [
    '0.6/coordination-kinds.mjs',
    '0.6/workflow-kinds.mjs',
    '0.6/transaction-kinds.mjs',
    '0.6/event-kinds.mjs',
    '0.6/table-change-kinds.mjs',
    '0.6/search-kinds.mjs',
    '0.6/compute-kinds.mjs',
    '0.6/shard-kinds.mjs',
  ],
  0.7: [
    '0.7/exclusive-kinds.mjs',
    '0.7/typed-kinds.mjs',
    '0.7/message-kinds.mjs',
    '0.7/job-kinds.mjs',
    '0.7/transaction-kinds.mjs',
    '0.7/engine-kinds.mjs',
  ],
}

/** @returns whether `release` is `first` or a later one. Without a release it is today's build. */
export const isAtLeast = (release, first) =>
  release === undefined || release.localeCompare(first, 'en', { numeric: true }) >= 0

/** The kinds that a release has, by name. */
export async function kindsOf(release) {
  const all = {}
  for (const [first, files] of Object.entries(modules)) {
    if (!isAtLeast(release, first)) continue
    for (const file of files) {
      const { kinds } = await import(new URL(file, import.meta.url).href)
      const repeated = Object.keys(kinds).find((name) => name in all)
      if (repeated) throw new Error(`two kinds are named "${repeated}"`)
      Object.assign(all, kinds)
    }
  }
  return all
}
