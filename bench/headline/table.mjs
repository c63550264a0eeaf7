/** Turns the figures of several runs into the rows of the headline table. */
const costUnits = ['µs', 'ms', 's', 'MB']

export function median(values) {
  const sorted = values.toSorted((one, other) => one - other)
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2
}

/**
 * A ratio is formed within a run, so the median ratio can differ from the ratio of the median figures.
 * @param runs for each run, `{ ours, theirs, unit }` for each row of the group.
 */
export function summarize(group, runs) {
  const rows = group.rows.map(([label, , , peer, aim], index) => {
    const figures = runs.map((run) => run[index])
    const [{ unit }] = figures
    const isCost = costUnits.includes(unit)
    const ratios = figures.map(({ ours, theirs }) => (isCost ? theirs / ours : ours / theirs))
    function shown(side) {
      const value = Number(median(figures.map((one) => one[side])).toPrecision(3))
      return isCost ? `${value} ${unit}` : `${value.toLocaleString('en')}/s`
    }
    return {
      label,
      peer,
      aim,
      ratio: median(ratios),
      range: `${Math.min(...ratios).toFixed(2)}–${Math.max(...ratios).toFixed(2)}`,
      ours: shown('ours'),
      theirs: shown('theirs'),
    }
  })
  return { title: group.title, rows }
}

/** The manual compares with the peers alone. With `showsAims`, a ratio is bold if it misses its aim. */
export function tableOf(measured, { showsAims = false } = {}) {
  const line = (cells, aim) => `| ${(showsAims ? [...cells, aim] : cells).join(' | ')} |`
  const lines = measured.flatMap(({ title, rows }) => [
    `| **${title}** |${' |'.repeat(showsAims ? 6 : 5)}`,
    ...rows.map(({ label, ours, peer, theirs, ratio, range, aim }) => {
      const least = showsAims ? (aim ?? 1) : 1
      const shown = ratio < least ? `**${ratio.toFixed(2)}**` : ratio.toFixed(2)
      return line([label, ours, peer, theirs, shown, range], aim ? Number(aim.toFixed(2)) : '')
    }),
  ])
  return [
    line(['workload', 'Holdfast', 'peer', 'its figure', 'ratio', 'range'], 'aim'),
    line(['---', '--:', '---', '--:', '--:', '--:'], '--:'),
    ...lines,
  ].join('\n')
}
