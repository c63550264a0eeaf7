/**
 * Finds the files that a Spark executor needs to load a module: the module, the files that it names, and whole packages with
 * their dependencies. Imports are found in the text, so lazy ones count too, and computed ones do not.
 */
import { readdir, readFile, realpath, stat } from 'node:fs/promises'
import * as nodeModule from 'node:module'
import { dirname, join, sep } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'

export interface JobCode {
  /** By real path. `true` marks those that identify the code: the user's own files, and each `package.json`. */
  readonly files: Map<string, boolean>
  /** The real path of each symbolic link on the way to a file. */
  readonly links: Map<string, string>
}

interface Search extends JobCode {
  readonly packages: Set<string>
}

type Dependencies = Readonly<Record<string, string>>
interface Manifest {
  readonly dependencies?: Dependencies
  readonly optionalDependencies?: Dependencies
  readonly peerDependencies?: Dependencies
}

/** Matches `from 'x'`, `import 'x'`, `import('x')` and `require('x')`. The second group is the specifier. */
const imports = /(?:\bfrom|\bimport\s*\(?|\brequire\s*\()\s*(['"`])([^'"`\n]+)\1/g
/** Matches a `URL` that is relative to the module, with which it names a file beside it. */
const neighbours = /\bURL\s*\(\s*(['"`])([^'"`\n]+)\1\s*,\s*import\.meta\.url/g
const script = /\.[cm]?[jt]s$/
const loadable = /\.([cm]?[jt]s|json|node|wasm)$/
const neverLoaded = /^\.|^node_modules$|\.(d\.[cm]?ts|[cm]?js\.map|md)$/
/** A larger file that a module names by URL is taken for input. */
const neighbourBytesMax = 2 ** 25

const statusOf = (path: string) => stat(path).catch(() => undefined)

/**
 * @param library the folder of Holdfast.
 * @param peers the optional packages that Holdfast loads for this job.
 */
export async function collectCode(
  modulePath: string,
  library: string,
  peers: readonly string[],
): Promise<JobCode> {
  const search: Search = { files: new Map(), links: new Map(), packages: new Set([library]) }
  await addFolder(search, join(library, 'dist'), loadable)
  const { dependencies = {} } = await addManifest(search, library)
  for (const name of [...Object.keys(dependencies), ...peers])
    await addPackage(search, name, library)
  await addOwnFile(search, modulePath)
  return search
}

async function resolveLinks({ links }: Search, path: string): Promise<string> {
  const real = await realpath(path)
  if (real !== path) links.set(path, real)
  return real
}

function* foldersAbove(folder: string): Generator<string> {
  yield folder
  if (dirname(folder) !== folder) yield* foldersAbove(dirname(folder))
}

async function findAbove(folder: string, path: string): Promise<string | undefined> {
  for (const above of foldersAbove(folder)) {
    if (await statusOf(join(above, path))) return join(above, path)
  }
  return undefined
}

/** Adds a file of the user's, and for a script all that it imports or names. */
async function addOwnFile(search: Search, given: string): Promise<void> {
  const path = await resolveLinks(search, given)
  if (search.files.has(path)) return
  search.files.set(path, true)
  if (!script.test(path)) return
  // It says whether a `.js` file is an ES module, and what `#name` means.
  const manifest = await findAbove(dirname(path), 'package.json')
  if (manifest !== undefined) search.files.set(manifest, true)
  const text = await readFile(path, 'utf8')
  for (const [, , name = ''] of text.matchAll(imports)) await addImport(search, name, path)
  for (const [, , name = ''] of text.matchAll(neighbours)) {
    const neighbour = await fileAt(name, path)
    if (neighbour && neighbour.sizeBytes <= neighbourBytesMax)
      await addOwnFile(search, neighbour.path)
  }
}

async function fileAt(relativeUrl: string, from: string) {
  try {
    const path = fileURLToPath(new URL(relativeUrl, pathToFileURL(from)))
    const status = await stat(path)
    return status.isFile() ? { path, sizeBytes: status.size } : undefined
  } catch {
    return undefined // It names no file here, so the module cannot use it here either.
  }
}

async function addImport(search: Search, specifier: string, from: string): Promise<void> {
  if (nodeModule.isBuiltin(specifier)) return
  const isPath = /^(\.|\/|file:)/.test(specifier)
  const [name] = /^(@[^/]+\/)?[^/]+/.exec(specifier) ?? []
  if (!isPath && name) {
    const isInstalled = await addPackage(search, name, dirname(from))
    if (isInstalled) return
  }
  const exact = isPath ? await fileAt(specifier, from) : undefined
  const path = exact?.path ?? tryResolve(specifier, from)
  if (path !== undefined) await addOwnFile(search, path)
}

/** For a path without its extension, `#name`, and the name of the module's own package. */
function tryResolve(specifier: string, from: string): string | undefined {
  try {
    // Webpack warns about a direct call, whose request it cannot bundle.
    return Reflect.get(nodeModule, 'createRequire')(from).resolve(specifier)
  } catch {
    return undefined // The text may be a comment, or an optional import.
  }
}

/** @returns whether it is installed. */
async function addPackage(search: Search, name: string, from: string): Promise<boolean> {
  const found = await findAbove(from, join('node_modules', name, 'package.json'))
  if (found === undefined) return false
  const folder = await resolveLinks(search, dirname(found))
  if (search.packages.has(folder)) return true
  search.packages.add(folder)
  // The folder of a workspace holds more than a published package does.
  await addFolder(search, folder, folder.split(sep).includes('node_modules') ? /./ : loadable)
  const { dependencies, optionalDependencies, peerDependencies } = await addManifest(search, folder)
  for (const other of Object.keys({
    ...dependencies,
    ...optionalDependencies,
    ...peerDependencies,
  }))
    await addPackage(search, other, folder)
  return true
}

async function addManifest({ files }: Search, folder: string): Promise<Manifest> {
  const path = join(folder, 'package.json')
  files.set(path, true)
  return JSON.parse(await readFile(path, 'utf8'))
}

async function addFolder(search: Search, folder: string, wanted: RegExp): Promise<void> {
  for (const entry of await readdir(folder, { withFileTypes: true })) {
    if (neverLoaded.test(entry.name)) continue
    const path = join(folder, entry.name)
    if (entry.isDirectory()) await addFolder(search, path, wanted)
    else if (wanted.test(entry.name) && (entry.isFile() || (await statusOf(path))?.isFile()))
      search.files.set(path, search.files.get(path) ?? false)
  }
}
