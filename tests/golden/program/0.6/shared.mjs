import { join } from 'node:path'
import { runAlone } from '../0.5/shared.mjs'

/** MySQL cannot run DDL in a transaction. */
export const createTable = (context, definition) =>
  context.engine === 'sqlite'
    ? context.own.query(`CREATE TABLE ${definition}`)
    : runAlone(context, `CREATE TABLE ${definition}`)

/**
 * A node for which `folder` is at `/mounted`, so the writer and the reader use the same paths. Unpacking a file gives it a new
 * inode and time, so its revision is its size.
 */
export function nodeWithMount({ newNode, newRuntime }, namespace, folder) {
  const runtime = newRuntime()
  const { disk } = runtime
  const real = (path) => (path.startsWith('/mounted') ? join(folder, path.slice(8)) : path)
  const mounted = { ...disk, rename: (from, to) => disk.rename(real(from), real(to)) }
  for (const name of ['open', 'remove', 'list', 'makeDirectory', 'syncDirectory', 'linkTarget'])
    mounted[name] = (path, ...rest) => disk[name](real(path), ...rest)
  mounted.stat = async (path) => {
    const status = await disk.stat(real(path))
    return status && { ...status, revision: String(status.sizeBytes) }
  }
  return newNode({ namespace, runtime: { ...runtime, disk: mounted } })
}
