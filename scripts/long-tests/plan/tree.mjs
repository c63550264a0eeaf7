/**
 * The content of a working tree, whether committed or not.
 */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'

export const digestOf = (text) => createHash('sha256').update(text).digest('hex').slice(0, 16)

const versioned = ['package.json', 'package-lock.json', 'bench/peers/package-lock.json']

/** A line that is neither blank nor the start or continuation of a comment. */
const lineOfCode = '^[[:space:]]*([^/*[:space:]]|/[^/*]|[*][^/[:space:]])'

function withoutOwnVersion(text) {
  const replacer = (_, value) =>
    value?.name === 'holdfast' ? { ...value, version: undefined } : value
  return JSON.stringify(JSON.parse(text), replacer)
}

/** `digests` has every file that Git does not ignore, sorted by path. Holdfast's version is not part of any digest. */
export function readTree(checkout) {
  const git = (parameters, input) =>
    execFileSync('git', parameters, { cwd: checkout, encoding: 'utf8', input, maxBuffer: Infinity })
  const list = (command, ...flags) =>
    git([command, '-z', ...flags])
      .split('\0')
      .slice(0, -1)
  const read = (path) => readFileSync(join(checkout, path), 'utf8')
  const digests = new Map(
    list('ls-files', '--stage').map((line) => [line.split('\t')[1], line.split(' ')[1]]),
  )
  const edited = list('ls-files', '--modified', '--others', '--exclude-standard')
  for (const path of edited) digests.delete(path)
  const present = edited.filter((path) =>
    statSync(join(checkout, path), { throwIfNoEntry: false })?.isFile(),
  )
  const hashes = git(['hash-object', '--stdin-paths'], present.join('\n')).split('\n')
  for (const [index, path] of present.entries()) digests.set(path, hashes[index])
  for (const path of versioned.filter((one) => digests.has(one))) {
    digests.set(path, digestOf(withoutOwnVersion(read(path))))
  }
  return {
    digests: new Map([...digests.keys()].sort().map((path) => [path, digests.get(path)])),
    read,
    /** The files in which more than comments has changed. */
    changedSince: (commit) => [
      ...list('diff', '--name-only', '--no-renames', '--text', `-G${lineOfCode}`, commit),
      ...list('ls-files', '--others', '--exclude-standard'),
    ],
  }
}
