/**
 * When no overload matches, the compiler reports only the last: TypeScript 7 always, and earlier versions if over three fail.
 * So the last overload of a function must know all its options. `tests/api/mistakes.ts` checks the messages.
 */

declare const lastResort: unique symbol

/**
 * Marks a parameter of such an overload, and accepts what `Value` accepts. The compiler first looks for an overload whose
 * arguments are subtypes. The optional property fails that test, so every call that an earlier overload accepts keeps its type.
 */
export type LastResort<Value> = Value & { readonly [lastResort]?: never }
