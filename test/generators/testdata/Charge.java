import java.util.Map;
import org.openapitools.client.ApiClient;
import org.openapitools.client.api.DataApi;
import org.openapitools.client.model.Answer;
import org.openapitools.client.model.Commit;
import org.openapitools.client.model.Release;
import org.openapitools.client.model.Reserve;

/** Releases the first attempt, commits the second and then replays, with a client of OpenAPI Generator. */
public class Charge {
    public static void main(String[] args) throws Exception {
        DataApi api = new DataApi(new ApiClient());
        String key = System.getenv("KEY");

        Reserve reserve = new Reserve().key(key).lease("90s").request(Map.of("amount", 1250));
        Answer answer = api.reserve("default", reserve, null, null, null, null);
        if (answer.getOutcome() != Answer.OutcomeEnum.RESERVED) {
            Map<?, ?> response = (Map<?, ?>) answer.getRecord().getResponse();
            System.out.println(answer.getOutcome() + " " + response.get("state"));
            return;
        }

        System.out.println("reserved for " + answer.getLeaseRemaining());
        if (answer.getAttempt() == 1) {
            Release release = new Release().key(key).token(answer.getToken());
            answer = api.release("default", release, null, null, null, null, null);
        } else {
            Commit commit = new Commit().key(key).token(answer.getToken()).response(Map.of("state", "charged"));
            answer = api.commit("default", commit, null, null, null, null, null);
        }
        System.out.println(answer.getOutcome());
    }
}
