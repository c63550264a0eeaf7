export function extraEnginesOf(path: string, engines?: readonly string[]): readonly string[]
