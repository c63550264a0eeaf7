/**
 * Which files can change the result of a step. Each rule errs towards more files, which costs only a rerun.
 */
import { dirname, join } from 'node:path'

const isDoc = (path) => /^docs\/|\.md$|^llms\.txt$/.test(path)
const isProgram = (path) => /\.[cm]?[jt]sx?$/.test(path)
const isTestFile = (path) => path.endsWith('.test.ts')
const isProduct = (path) => /^(src|examples|monitoring|tests\/scenarios)\//.test(path)
/** `tests/golden`, or `tests/features/jobs` in a layer that has many areas. */
const areaOf = (path) =>
  path.split('/', /^tests\/(core|features|tools)\//.test(path) ? 3 : 2).join('/')

/** Dependencies, configuration, the build and the set-up of tests. */
const isCommon = (path) =>
  /^((scripts\/|tests\/)?[^/]+$|scripts\/(build|tests)\/|scripts\/long-tests\/plan\/.*suite)/.test(
    path,
  )

/** The runtime starts these programs by a path below `dist`, which is no import. */
const isWorkerCode = (path) => /^src\/(core\/runtime|drivers\/sqlite)\//.test(path)

/** The long tests and a release write these, and no step reads them. */
const isOutput = (path) => /^(scripts\/long-tests\/\w+\.json|tests\/api\/names\.txt)$/.test(path)

/** For a step that runs the build. */
export const productInputs = (path) => !isDoc(path) && (isCommon(path) || isProduct(path))

/** For a step that can run any test. */
export const codeInputs = (path) => !isDoc(path) && !isOutput(path)

const loadsUnnamedCode =
  /child_process|worker_threads|execPath|\bdist\b|createRequire|import\((?!')/
const copiesRepository = /'ls-files'/
/** The package contains the manual. */
const installsPackage = /import \{[^}]*\b(installed|packed)Package\b/

function candidatesFor(word, path) {
  const entry = /^holdfast(\/.*)?$/.exec(word)
  if (path.startsWith('src/')) return [join(dirname(path), word)]
  if (entry === null) return [join(dirname(path), word), join('.', word)]
  return [entry[1] === undefined ? 'src/index.ts' : `src/api${entry[1]}.ts`]
}

/** Follows every quoted path, so that child programs, fixtures and pages count as imports do. */
export function referenceGraph({ digests, read }) {
  const scanned = new Map()
  function scan(path) {
    if (scanned.has(path)) return scanned.get(path)
    const text = isProgram(path) ? read(path).replace(/^\s*(\/\*\*|\* |\/\/).*/gm, '') : ''
    const filesOf = (word) => candidatesFor(word, path).filter((one) => digests.has(one))
    const words = text.match(/(?<=['"`}])[\w./@-]+(?=['"`])/g) ?? []
    const targets = words.flatMap(filesOf)
    const hasUnknownPage =
      /docs\/[\w/-]*\$\{/.test(text) ||
      words.some((word) => word.endsWith('.md') && filesOf(word).length === 0)
    scanned.set(path, { text, targets, hasUnknownPage })
    return scanned.get(path)
  }

  function reachedFrom(paths, follows = () => true) {
    const reached = new Set(paths)
    // The loop also visits the files that it adds.
    for (const path of reached) {
      for (const target of scan(path).targets) if (follows(target)) reached.add(target)
    }
    return reached
  }

  const testCodeOf = (tests) => [...reachedFrom(tests, (path) => !path.startsWith('src/'))]

  /** Whether the tests or their helpers contain the pattern, outside comments. */
  const mentions = (tests, pattern) =>
    testCodeOf(tests).some((path) => pattern.test(scan(path).text))

  /** @returns whether a path is an input of these test files. */
  function inputsOf(tests) {
    if (mentions(tests, copiesRepository)) return (path) => !isOutput(path)
    const reached = reachedFrom(tests)
    const testCode = testCodeOf(tests)
    const readsAnyPage =
      mentions(tests, installsPackage) || testCode.some((path) => scan(path).hasUnknownPage)
    const runsAnyCode = readsAnyPage || mentions(tests, loadsUnnamedCode)
    // A fixture's name can be computed.
    const areas = new Set(testCode.map(areaOf))
    return (path) => {
      if (reached.has(path)) return true
      if (isDoc(path)) return readsAnyPage
      if (isTestFile(path) || isOutput(path)) return false
      return (
        isCommon(path) ||
        areas.has(areaOf(path)) ||
        (runsAnyCode && isProduct(path)) ||
        isWorkerCode(path)
      )
    }
  }

  return { targetsOf: (path) => scan(path).targets, reachedFrom, mentions, inputsOf }
}
