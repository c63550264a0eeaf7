/**
 * Glob patterns for paths, in which `*` stands for any characters but a slash.
 */
import type { Disk } from '../disk.ts'

export function globExpression(pattern: string): RegExp {
  return new RegExp(`^${pattern.split(/\*+/).map(RegExp.escape).join('[^/]*')}$`)
}

/**
 * Lists every entry of the folders that the pattern matches.
 * @param onError is called for a folder that cannot be listed.
 */
export async function listGlobFolders(
  disk: Disk,
  pattern: string,
  onError: (path: string, error: unknown) => undefined,
): Promise<string[]> {
  const folder = pattern.slice(0, pattern.lastIndexOf('/') + 1)
  const expression = globExpression(folder)
  const folders = folder.includes('*')
    ? (await listGlobFolders(disk, folder.slice(0, -1), onError)).map((path) => `${path}/`)
    : [folder]
  const entries = folders
    .filter((path) => expression.test(path))
    .map(async (path) => {
      const names = await disk
        .list(path || '.')
        .catch((error) => (error?.details?.system === 'ENOTDIR' ? [] : onError(path, error)))
      return (names ?? []).map((name) => path + name)
    })
  return (await Promise.all(entries)).flat()
}
