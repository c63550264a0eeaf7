/**
 * The stored format of Curator's `InterProcessMutex`. A lease's name is the lock's path. Its holder and waiters are ephemeral
 * children whose names end in `lock-` and a sequence number: `_c_UUID-lock-…` of Curator, and `holdfast-ATTEMPT-lock-…`.
 */
import type { LockFormat } from '../shared/coordination/existing-options.ts'
import type { ZookeeperClient } from './client.ts'
import { bySequence, type LeaseLayout, pageSize, type QueueEntry } from './wait-queue.ts'

const forbiddenCharacter = /[^\x20-\x7e\xa0-\ud7ff\uf900-\uffef]/

export const curatorFormat: LockFormat = {
  driver: 'zookeeper()',
  format: 'curator',
  example: '/locks/order/{key}',
  findMistake(path) {
    if (!path.startsWith('/')) return 'a path that starts with "/"'
    if (/\/\.{0,2}(\/|$)/.test(path)) return 'a path with no empty, "." or ".." segment'
    return forbiddenCharacter.test(path)
      ? 'a path without the characters that ZooKeeper forbids (control characters, emoji)'
      : undefined
  },
}

const entryPattern = /^(?:holdfast-([\w-]+)-|.*)lock-(\d{10}|-\d{9,10})$/

function parseQueue(names: readonly string[]): readonly QueueEntry[] {
  const entries = names.flatMap((name) => {
    const [, attemptId = '', number] = entryPattern.exec(name) ?? []
    return number === undefined ? [] : [{ name, share: 1, attemptId, number: Number(number) }]
  })
  return entries.toSorted(bySequence)
}

/** Returns the held locks at and below a path, because a key or the rest of its template can contain slashes. */
async function findLocks(client: ZookeeperClient, path: string): Promise<readonly string[]> {
  const children = (await client.children(path)) ?? []
  const folders = children.filter((name) => !entryPattern.test(name))
  const found = folders.length < children.length ? [path] : []
  for (const name of folders) found.push(...(await findLocks(client, `${path}/${name}`)))
  return found
}

export const curatorLayout: LeaseLayout = {
  inheritsAcl: true,
  folderOf: (path) => path,
  nodePrefix: ({ attemptId }) => `holdfast-${attemptId}-lock-`,
  parseQueue,
  // By default, Curator stores the address of its host.
  holderOf: ({ attemptId }, value) =>
    attemptId === '' ? `curator ${value}`.slice(0, 200).trim() : value,
  async list(client, prefix, after) {
    const parent = prefix.slice(0, prefix.lastIndexOf('/'))
    const [, children = []] = await Promise.all([
      client.sync(parent || '/'),
      client.children(parent || '/'),
    ])
    const remaining = children
      .map((name) => `${parent}/${name}`)
      .filter((path) => path.startsWith(prefix) && path > after)
      .toSorted()
    const page = remaining.slice(0, pageSize)
    const names = (await Promise.all(page.map((path) => findLocks(client, path)))).flat()
    return { names, ...(remaining.length > pageSize && { next: page.at(-1) ?? '' }) }
  },
}
