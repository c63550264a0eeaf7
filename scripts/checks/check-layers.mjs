/**
 * Who may import whom, by the table in `layers.mjs`; also how many files a folder holds. A file that reaches
 * past its area's row is refused, with the row in the message.
 */
import { dirname } from 'node:path'
import {
  areaOf,
  areas,
  driverBases,
  driversInWorlds,
  filesMax,
  importTesting,
  layers,
  machineFiles,
  machineFolders,
  packagesOf,
  pageFolders,
  pureNodeImports,
} from '../layers.mjs'
import { finish, importsOf, read, sourceFiles } from '../sources.mjs'

const startsWithAny = (path, folders) => folders.some((folder) => path.startsWith(folder))
const driverOf = (path) => /^src\/drivers\/([^/]+)/.exec(path)?.[1]

function problemsOf(path) {
  if (/\.test\.tsx?$/.test(path)) return [`${path}: move it to ${path.replace(/^src/, 'tests')}`]
  const area = areaOf(path)
  if (area === undefined) return [`${path}: this area has no row in scripts/layers.mjs`]
  return importsOf(path).flatMap((found) => {
    const where = `${path}:${found.line}`
    return found.target.startsWith('src/')
      ? inside(path, where, area, found)
      : outside(path, where, found.target)
  })
}

function inside(path, where, area, { target, typeOnly }) {
  const targetArea = areaOf(target)
  if (targetArea === area) return sameArea(path, where, target)
  const { imports } = areas[area]
  const mayTest = area.startsWith('testing') || importTesting.includes(area)
  if (targetArea?.startsWith('testing') && !mayTest) {
    return [`${where}: only ${importTesting.join(', ')} and tests may import ${targetArea}`]
  }
  if (imports.includes('*') || imports.includes(targetArea)) return []
  if (imports.some((name) => target.startsWith(`src/${name}/`) && name.includes('/'))) return []
  if (imports.some((name) => target === `src/${name}.ts`)) return []
  if (imports.includes(`${targetArea}:types`)) {
    if (typeOnly) return []
    return [`${where}: ${area} may import only types of ${targetArea}; use "import type"`]
  }
  const allowed = imports.join(', ') || 'nothing'
  return [`${where}: ${area} may not import ${targetArea}; it may import: ${allowed}`]
}

function sameArea(path, where, target) {
  const [own, other] = [path, target].map(driverOf)
  if (own === other || other === 'shared' || driverBases[own] === other) return []
  return [`${where}: driver ${own} may not import driver ${other}`]
}

function importsOnlyPureNames(path, target) {
  if (!Object.hasOwn(pureNodeImports, target)) return false
  const text = read(path)
  const named = new RegExp(`^import \\{([^}]*)\\} from '${target}'`, 'm').exec(text)
  const isOnlyImport = named !== null && text.split(`'${target}'`).length === 2
  return (
    isOnlyImport && named[1].match(/\w+/g).every((name) => pureNodeImports[target].includes(name))
  )
}

function outside(path, where, target) {
  const driver = driverOf(path)
  if (driver !== undefined && !driversInWorlds.includes(driver)) return []
  if (startsWithAny(path, machineFolders) || machineFiles.includes(path)) return []
  if (importsOnlyPureNames(path, target)) return []
  if (target.startsWith('node:')) {
    return [`${where}: ${target} is reached through Runtime, not directly`]
  }
  if (startsWithAny(path, pageFolders)) return []
  const known = Object.entries(packagesOf).some(
    ([folder, name]) => path.startsWith(folder) && name.test(target),
  )
  return known ? [] : [`${where}: "${target}" is not a dependency; declare the part you use`]
}

function fullFolders(paths) {
  const counts = new Map()
  // An index only lists what lies beside it.
  const counted = paths.filter((path) => !path.endsWith('/index.ts'))
  for (const folder of counted.map(dirname)) {
    counts.set(folder, (counts.get(folder) ?? 0) + 1)
  }
  return [...counts]
    .filter(([, count]) => count > filesMax)
    .map(([folder, count]) => `${folder}: ${count} files; give a part its own folder (${filesMax})`)
}

/** The table itself: no area imports from a higher layer. */
const upward = Object.entries(areas).flatMap(([name, { layer, imports }]) =>
  imports
    .map((target) => target.replace(/:types$/, ''))
    .filter((target) => target !== '*')
    .filter(
      (target) => layers.indexOf(areas[areaOf(`src/${target}`)].layer) < layers.indexOf(layer),
    )
    .map((target) => `scripts/layers.mjs: ${name} stands below ${target} and may not import it`),
)

const publicOnly = sourceFiles('examples', 'bench').flatMap((path) =>
  importsOf(path)
    .filter(({ target }) => /^(src|dist)\//.test(target))
    .map(
      ({ line, target }) =>
        `${path}:${line}: ${target} is inside; import 'holdfast/…' as a user would`,
    ),
)

const files = sourceFiles('src')
finish('layers', [...upward, ...files.flatMap(problemsOf), ...fullFolders(files), ...publicOnly])
