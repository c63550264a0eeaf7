/**
 * Who may import whom, by the table in `layers.mjs`. Features must also not import each other in a circle.
 */
import ts from 'typescript'
import {
  driverBases,
  driversInWorlds,
  importTesting,
  layerOf,
  layers,
  machineFiles,
  machineFolders,
  packagesOf,
  pageFolders,
  pureNodeImports,
  restrictedImports,
} from '../layers.mjs'
import { finish, importsOf, parse, read, sourceFiles } from '../sources.mjs'

const startsWithAny = (path, folders) => folders.some((folder) => path.startsWith(folder))
const driverOf = (path) => /^src\/drivers\/([^/]+)/.exec(path)?.[1]

const featureOf = (path) => /^src\/features\/([^/]+)\//.exec(path)?.[1]
const depthOf = (path) => Object.keys(layers).indexOf(layerOf(path))

/** For each feature, the features that it imports, each with one such place. */
const featureImports = new Map()

function problemsOf(path) {
  if (/\.test\.tsx?$/.test(path)) return [`${path}: move it to ${path.replace(/^src/, 'tests')}`]
  if (depthOf(path) < 0) return [`${path}: this folder has no row in scripts/layers.mjs`]
  if (layerOf(path) === 'api' && !parse(path).statements.every(ts.isExportDeclaration)) {
    return [`${path}: an entry point only re-exports`]
  }
  return importsOf(path).flatMap((found) => {
    const where = `${path}:${found.line}`
    if (!found.target.startsWith('src/')) return outside(path, where, found.target)
    recordFeatureImport(path, where, found.target)
    const problem = importProblem(path, found)
    return problem === undefined ? [] : [`${where}: ${problem}`]
  })
}

function importProblem(path, { target, typeOnly }) {
  if (layerOf(target) === 'api') return 'import the module itself, not an entry point'
  if (layerOf(target) === 'testing' && !startsWithAny(path, importTesting)) {
    return `only ${importTesting.join(', ')} and tests may import src/testing`
  }
  if (depthOf(target) < depthOf(path)) return `${layerOf(path)} may not import ${layerOf(target)}`
  const own = driverOf(path)
  const other = driverOf(target)
  if (own && other && ![own, 'shared', driverBases[own]].includes(other)) {
    return `driver ${own} may not import driver ${other}`
  }
  const folder = Object.keys(restrictedImports).find((one) => path.startsWith(one))
  if (folder === undefined) return undefined
  const isInside = Object.keys(restrictedImports).find((one) => target.startsWith(one)) === folder
  const allowed = restrictedImports[folder]
  const folders = typeOnly ? allowed.map((one) => one.replace(':types', '')) : allowed
  if (isInside || startsWithAny(target, folders)) return undefined
  return `${folder} may import ${allowed.join(', ') || 'nothing'}, but not ${target}`
}

function recordFeatureImport(path, where, target) {
  const own = featureOf(path)
  const other = featureOf(target)
  if (!own || !other || own === other) return
  featureImports.set(own, (featureImports.get(own) ?? new Map()).set(other, where))
}

function reaches(from, to, seen = new Set()) {
  if (from === to) return true
  if (seen.has(from)) return false
  seen.add(from)
  return [...(featureImports.get(from)?.keys() ?? [])].some((next) => reaches(next, to, seen))
}

function featureCycles() {
  return [...featureImports].flatMap(([own, others]) =>
    [...others]
      .filter(([other]) => reaches(other, own))
      .map(([other, where]) => `${where}: ${own} imports ${other}, which depends on ${own}`),
  )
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

const publicOnly = sourceFiles('examples', 'bench').flatMap((path) =>
  importsOf(path)
    .filter(({ target }) => /^(src|dist)\//.test(target))
    .map(
      ({ line, target }) =>
        `${path}:${line}: ${target} is inside; import 'holdfast/…' as a user would`,
    ),
)

const problems = sourceFiles('src').flatMap(problemsOf)
finish('layers', [...problems, ...featureCycles(), ...publicOnly])
