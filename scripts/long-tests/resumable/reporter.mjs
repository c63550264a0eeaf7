/**
 * A Vitest reporter that writes the counts and the skipped tests to the file `HOLDFAST_STEP_REPORT`. Vitest's own JSON
 * lacks the reasons for skips.
 */
import { writeFileSync } from 'node:fs'
import { env } from 'node:process'
import { notInCi } from '../plan/suite-titles.mjs'

/** A test that the gate leaves to CI is not reported as skipped. */
const isSelected = (title) => env.HOLDFAST_CI_ENGINES === undefined || title.includes(notInCi)

/** A suite that is skipped as a whole gets one line. `engineSuite` puts the reason in its title. */
function skipsIn(parent) {
  return [...parent.children].flatMap((child) => {
    const title = `${child.module.relativeModuleId} > ${child.fullName}`
    if (child.type === 'suite') {
      const hasSuites = [...child.children.suites()].length > 0
      return child.options.mode === 'skip' && !hasSuites ? [title] : skipsIn(child)
    }
    const { state, note } = child.result()
    if (state !== 'skipped') return []
    return [note === undefined ? title : `${title} (${note})`]
  })
}

// biome-ignore lint/style/noDefaultExport: Vitest loads a reporter by its default export
export default class StepReporter {
  onTestRunEnd(modules) {
    const count = (state) =>
      modules
        .flatMap((module) => [...module.children.allTests(state)])
        .filter(({ fullName }) => isSelected(fullName)).length
    const report = {
      passed: count('passed'),
      failed: count('failed'),
      skipped: count('skipped'),
      skips: modules.flatMap(skipsIn).filter(isSelected),
    }
    writeFileSync(env.HOLDFAST_STEP_REPORT, JSON.stringify(report))
  }
}
