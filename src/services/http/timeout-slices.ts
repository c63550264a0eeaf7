/**
 * Into how many equal slices the timeout of a call is divided. After each, a silent attempt may be hedged, or replaced if it has
 * no connection yet. Connections do not count as attempts, so a call with a single attempt has slices too.
 */
export const sliceCount = (attemptsMax: number): number => (attemptsMax === 1 ? 3 : attemptsMax)
