/**
 * Finds the processes that have a file open for writing, in Linux's `/proc`. It shows those of this account, and all to root.
 */
import { constants } from 'node:fs'
import { lstat, readdir, readlink, stat } from 'node:fs/promises'

/** A rotation asks about many files at once, and one search answers for all of them. */
const searchFreshMs = 1_000

/** Processes and descriptors come and go during a search, and those of other accounts are hidden. */
const orAbsent = <Value>(work: Promise<Value>): Promise<Value | undefined> =>
  work.catch(() => undefined)

/** @returns the `FileStatus.id` of the descriptor's file, if it is open for writing. */
async function writtenFile(descriptor: string): Promise<string | undefined> {
  if (!(await readlink(descriptor)).startsWith('/')) return undefined
  // The permissions of the link are the mode in which the file was opened.
  if (((await lstat(descriptor)).mode & constants.S_IWUSR) === 0) return undefined
  const { dev, ino } = await stat(descriptor, { bigint: true })
  return `${dev}:${ino}`
}

/** @returns the path of a descriptor for each file. */
async function search(): Promise<Map<string, string>> {
  const found = new Map<string, string>()
  const names = (await orAbsent(readdir('/proc'))) ?? []
  for (const pid of names.filter((name) => /^\d+$/.test(name))) {
    for (const fd of (await orAbsent(readdir(`/proc/${pid}/fd`))) ?? []) {
      const descriptor = `/proc/${pid}/fd/${fd}`
      const id = await orAbsent(writtenFile(descriptor))
      if (id !== undefined) found.set(id, descriptor)
    }
  }
  return found
}

/** `Disk.hasWriter`. While a known writer keeps its descriptor, nothing is searched. */
export function writerFinder(): (id: string) => Promise<boolean> {
  let descriptors = new Map<string, string>()
  let searchedAtMs = Number.NEGATIVE_INFINITY
  return async (id) => {
    const known = descriptors.get(id)
    if (known !== undefined && (await orAbsent(writtenFile(known))) === id) return true
    if (known !== undefined || performance.now() - searchedAtMs > searchFreshMs) {
      descriptors = await search()
      searchedAtMs = performance.now()
    }
    return descriptors.has(id)
  }
}
