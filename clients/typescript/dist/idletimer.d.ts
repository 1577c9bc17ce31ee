/** Sets a timer that does not keep the process alive. */
export declare function setUnrefTimeout(run: () => void, ms: number): ReturnType<typeof setTimeout>;
