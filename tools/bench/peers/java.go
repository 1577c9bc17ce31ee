package peers

import (
	"context"
	"os"
	"path/filepath"
	"time"
)

// jvm has the callers in Java. Its compiler needs most of a minute on two cores, so one process
// serves all rounds.
type jvm struct {
	languageClient
	program callers // nil until the first round
	warm    bool
}

func (vm *jvm) start(ctx context.Context, dir string) (err error) {
	vm.built, err = BuildJava(ctx, vm.clients, vm.path("tools/bench/peers/Callers.java"), dir)
	return err
}

// BuildJava builds the Java client of a tree, and a program into dir. It returns the class path.
func BuildJava(ctx context.Context, tree, source, dir string) (string, error) {
	module := filepath.Join(tree, "clients/java/onced")
	list := filepath.Join(dir, "classpath")
	_, err := runIn(ctx, module, "mvn", "-B", "-q", "compile", "dependency:build-classpath",
		"-DincludeScope=runtime", "-Dmdep.outputFile="+list)
	if err != nil {
		return "", err
	}
	jars, err := os.ReadFile(list)
	if err != nil {
		return "", err
	}
	path := dir + ":" + filepath.Join(module, "target/classes") + ":" + string(jars)
	_, err = runIn(ctx, dir, "javac", "-Xlint:all", "-cp", path, "-d", dir, source)
	return path, err
}

func (vm *jvm) stop() {
	if vm.program != nil {
		vm.program.disconnect()
		vm.program = nil
	}
}

func (vm *jvm) connect(ctx context.Context, j callerJob) (callers, error) {
	if vm.program == nil {
		started, err := vm.languageClient.connect(ctx, j)
		if err != nil {
			return nil, err
		}
		vm.program = started
	}
	return persistentCallers{vm.program}, nil
}

func (vm *jvm) nextWarmupFactor() time.Duration {
	if vm.warm {
		return 1
	}
	vm.warm = true
	return vm.kind.warmupFactor
}

// persistentCallers stay connected after their round. They check each response during their turns.
type persistentCallers struct{ callers }

func (persistentCallers) verify(context.Context) error { return nil }
func (persistentCallers) disconnect()                  {}
