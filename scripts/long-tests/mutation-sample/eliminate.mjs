/**
 * Scores test files whose every run is dear, because it sets up databases. A file runs once with all survivors active. At a
 * failure, the culprit is sought in that test alone, and the file goes on from there without it.
 */

/** After these, the rest are bisected. */
const guessesMax = 2

export function createElimination(runner, { survivors, markCaught, unmark }) {
  /** For each mutant, how many tests have reached it and passed. The lower it is, the likelier the mutant explains a failure. */
  const passes = new Map()
  const passesOf = ({ id }) => passes.get(id) ?? 0

  async function bisect(probe, suspects) {
    if (suspects.length === 0) return undefined
    const { failure, reached } = await runner.run(probe, { active: suspects })
    if (failure === undefined) return undefined
    if (suspects.length === 1) return { mutant: suspects[0], failure }
    const rest = suspects.filter(({ id }) => reached.includes(id))
    const half = Math.ceil(rest.length / 2)
    return (await bisect(probe, rest.slice(0, half))) ?? bisect(probe, rest.slice(half))
  }

  async function findCulprit(probe, suspects) {
    for (const guess of suspects.slice(0, guessesMax)) {
      const found = await bisect(probe, [guess])
      if (found) return found
    }
    return bisect(probe, suspects.slice(guessesMax))
  }

  /** A mutant that the failed test has not reached can still have changed a constant or a fixture. */
  function suspectsOf({ reached, reachedBy, failure }) {
    const inTest = reachedBy.get(failure.id) ?? []
    const rank = (mutant) => passesOf(mutant) + (inTest.includes(mutant.id) ? 0 : 1e6)
    return survivors()
      .filter(({ id }) => reached.includes(id))
      .sort((one, other) => rank(one) - rank(other))
  }

  return async function eliminate(file) {
    let testIds
    /** The last catch. It stands once its test passes without it. */
    let unproved
    let provedId
    while (testIds?.length !== 0 && survivors().length > 0) {
      const run = await runner.run({ file, testIds }, { active: survivors() })
      for (const { id } of run.tests.filter(({ state }) => state === 'passed'))
        for (const mutantId of run.reachedBy.get(id) ?? [])
          passes.set(mutantId, (passes.get(mutantId) ?? 0) + 1)
      if (run.failure === undefined) return
      // A hook has failed before the next test, or after the last.
      const id = run.failure.id ?? run.rest[0] ?? run.started.at(-1)
      const probe = { file, testIds: id && [id] }
      const later = run.rest.filter((other) => other !== id)
      if (unproved && unproved.id === id && provedId !== id) {
        if ((await runner.run(probe, {})).failure) {
          console.log(`fails without a mutant: ${file} ${run.failure.name}`)
          unmark(unproved.mutant)
          testIds = later
          continue
        }
        provedId = id
      }
      const found = await findCulprit(probe, suspectsOf(run))
      if (found)
        markCaught(found.mutant, { file, name: found.failure.name, error: found.failure.error })
      else
        console.log(`no single mutant explains: ${file} ${run.failure.name}: ${run.failure.error}`)
      unproved = found && { id, mutant: found.mutant }
      testIds = found ? id && [id, ...later] : later
    }
  }
}
