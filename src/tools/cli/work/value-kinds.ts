/**
 * The values that only the options of `holdfast work …` take.
 */

import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import { parseExactJson } from '../../console/work/forms/exact-json.ts'
import type { ValueKind } from '../command-line/option.ts'

/** It accumulates, because a condition that is dropped would widen an action. */
export const tags: ValueKind<JobTags> = {
  placeholder: 'NAME=VALUE,…',
  expected: 'NAME=VALUE, or several of different names with commas between them',
  accumulates: true,
  parse(input) {
    // A comma belongs to the value unless another pair follows it.
    const pairs = input.split(/,(?=[^,=]+=)/).map((pair) => /^([^=]+)=(.+)$/s.exec(pair)?.slice(1))
    const byName = Object.fromEntries(pairs.filter((pair) => pair !== undefined))
    return Object.keys(byName).length === pairs.length ? byName : undefined
  },
}

export const json: ValueKind<unknown> = {
  placeholder: 'JSON',
  expected: 'JSON, with integers above 2^53 in quotes',
  parse(input) {
    try {
      return parseExactJson(input)
    } catch {
      return undefined
    }
  },
}
