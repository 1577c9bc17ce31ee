# shellcheck shell=bash disable=SC2034 # summary.sh reads it
# The processor seconds that a step of the gate may take with empty caches, on a 2.0 GHz Xeon.
# The closing table marks a step that takes more. That fails nothing, because machines differ.
budgets=(
	["s3 server"]=30
	["second s3 server"]=30
	["compile for race"]=550
	["gofumpt"]=60
	["vet"]=460
	["staticcheck"]=440
	["packages"]=30
	["build"]=380
	["releases"]=160
	["test"]=520
	["real binary"]=900
	["race"]=1270
	["grpc"]=60
	["checkout"]=30
	["downloads"]=350
	["lint"]=60
	["clients"]=370
	["shop"]=60
	["java"]=210
	["transactions"]=480
	["spring kafka"]=140
	["conformance"]=130
	["compatibility"]=180
	["installs"]=340
	["monitoring"]=130
	["chart"]=50
	["runtimes"]=30
	["mutants apply"]=30
	["quick chaos"]=150
	["kills"]=290
	["archive"]=70
	["sick nodes"]=30
	["surge"]=80
	["whole path"]=180
	["alert rules"]=120
)
